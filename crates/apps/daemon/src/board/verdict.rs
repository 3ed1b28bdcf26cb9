//! Has the evidence judged, and finds what hooks have not been sent yet.

use super::{PlaceStatus, StatusBoard};
use crate::hooks::HookMessage;
use jiff::Timestamp;
use repository::ClusterName;
use settings::{HookEvent, in_settings};
use status::{FindingKind, LiveCapture, Severity, judge};
use std::{mem::replace, time::Duration};

pub(super) fn describe_help(finding: &status::Finding, repository: &str) -> String {
    in_settings(&finding.help.selecting(&advice::Selection::default().with("repo", [repository])))
}

impl PlaceStatus {
    /// There is no verdict before the first listing has ended.
    fn renew_verdict(&mut self, cluster: &ClusterName, repository: &str, now: Timestamp) {
        let evidence = &mut self.evidence;
        evidence.last_verification = evidence.last_verification.max(self.verified);
        // `prune: false`, which a reload may have set, ends the finding.
        let keeps_failing = self.failed_prunes > 1 && self.settings.prunes;
        evidence.prune_error = self.prune_error.clone().filter(|_| keeps_failing);
        evidence.backup_failure.clone_from(&self.comparison.failure);
        evidence.capture =
            self.history.as_ref().map_or(LiveCapture::default(), |history| LiveCapture {
                latest: history.recorded.and_then(|recorded| recorded.latest),
                is_current: if history.is_behind(now) {
                    Some(false)
                } else {
                    history.is_current(now).then_some(true)
                },
            });
        if self.is_store_reachable.is_some() {
            self.verdict = Some(judge(cluster, repository, evidence, &self.settings.expected, now));
        }
    }
}

impl StatusBoard {
    /// Brings all verdicts up to the time of a request for them. Events follow from `judge`.
    pub(crate) fn renew_verdicts(&self, now: Timestamp) {
        for (place, state) in self.places().iter_mut() {
            // Only a listing shows a watched cluster's new backups, so its verdict does not age.
            if state.settings.found_at.is_none()
                && let Some(cluster) =
                    state.verdict.as_ref().and_then(|verdict| verdict.cluster.clone())
            {
                state.renew_verdict(&cluster, &place.repository, now);
            }
        }
    }

    /// Renews the verdict. Returns an event if the revision has fallen.
    pub(crate) fn judge(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> Option<HookMessage> {
        self.update(cluster, repository, |state| {
            state.renew_verdict(cluster, repository, now);
            let evidence = &state.evidence;
            let fell = state.verdict.as_ref()?.find(FindingKind::RevisionFell);
            let before = replace(&mut state.revision_fell, fell.map(|it| it.message.clone()));
            // Each further backup is reported, but not each further revision in history.
            let fallen = evidence.fallen.as_ref();
            let is_new = before.is_none() || (fallen.is_some() && before != state.revision_fell);
            let fell = fell.filter(|_| is_new)?;
            tracing::error!(%cluster, repository, help = describe_help(fell, repository), "{}", fell.message);
            let last = evidence.last_backup?;
            let backups = fallen.map_or(vec![last.name], |it| vec![it.newest, it.highest]);
            Some(HookMessage {
                backups: backups.iter().map(ToString::to_string).collect(),
                revision: Some(fallen.map_or(last.revision, |it| it.newest_revision)),
                reason: Some("revision-fell"),
                error: Some(fell.message.clone()),
                ..HookMessage::of_place(HookEvent::Damage, cluster, repository, now)
            })
        })
    }

    /// The age at which the last backup is stale, and how much of that is left.
    pub(crate) fn find_age_limit(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> Option<(Duration, Duration)> {
        self.update(cluster, repository, |state| {
            let last = state.last_success?;
            let limit = state.settings.expected.age_limit(last);
            let left = limit.saturating_sub(now.duration_since(last));
            Some((limit.unsigned_abs(), left.try_into().unwrap_or_default()))
        })
    }

    /// Whether the verdict has a problem.
    pub(crate) fn is_unprotected(&self, cluster: &ClusterName, repository: &str) -> bool {
        self.update(cluster, repository, |it| it.verdict.as_ref().is_some_and(|it| !it.protected))
    }

    /// Whether a finding can end through something that this daemon does not see.
    pub(crate) fn awaits_remedy(&self, cluster: &ClusterName, repository: &str) -> bool {
        use FindingKind::{
            BackupBlocked, ClusterChanged, ClusterNameShared, ClusterSplit, IncludeChanged,
            IncludeMissing, KeyMismatch, KeyMissing, RevisionFell, SheetOutdated, Unauthenticated,
        };
        self.update(cluster, repository, |state| {
            state.verdict.iter().flat_map(|verdict| &verdict.attention).any(|it| {
                it.kind == IncludeChanged
                    || it.severity == Severity::Problem
                        && matches!(
                            it.kind,
                            BackupBlocked
                                | ClusterChanged
                                | ClusterSplit
                                | ClusterNameShared
                                | IncludeMissing
                                | KeyMismatch
                                | KeyMissing
                                | RevisionFell
                                | SheetOutdated
                                | Unauthenticated
                        )
            })
        })
    }

    /// Returns an event for each finding and each delay that is new since the last call.
    pub(crate) fn take_news(
        &self,
        cluster: &ClusterName,
        repository: &str,
        now: Timestamp,
    ) -> Vec<HookMessage> {
        let event = |event, reason| HookMessage {
            reason,
            ..HookMessage::of_place(event, cluster, repository, now)
        };
        self.update(cluster, repository, |state| {
            state.check_queue(now);
            let mut events = Vec::new();
            let findings = state.verdict.as_ref().map_or(&[][..], |verdict| &verdict.attention);
            let mut problems = findings.iter().filter(|found| found.severity == Severity::Problem);
            state.looks_with_problem = match problems.any(|found| !state.is_postponed(found.kind)) {
                true => state.looks_with_problem.saturating_add(1),
                false => 0,
            };
            let known = findings.iter().map(|it| (it.kind, it.severity));
            let known = known.filter(|it| state.announced.contains(it) || !state.is_postponed(it.0));
            let known: Vec<_> = known.collect();
            let known = replace(&mut state.announced, known);
            let new = findings.iter().filter(|it| !known.contains(&(it.kind, it.severity)));
            for finding in new.filter(|it| !state.is_postponed(it.kind)) {
                let occasion = match finding.severity {
                    Severity::Problem => HookEvent::Problem,
                    Severity::Warning => HookEvent::Warning,
                };
                let (kind, error) = (finding.kind.name(), Some(finding.message.clone()));
                tracing::warn!(%cluster, repository, kind, error, help = describe_help(finding, repository), "needs attention");
                let help = Some(describe_help(finding, repository));
                events.push(HookMessage { error, help, ..event(occasion, Some(kind)) });
            }
            // Without a backup, the limit counts from when one was first expected.
            let last = state.last_success.unwrap_or(state.expected_since);
            let exceeded = state.settings.expected.find_exceeded_age(last, now);
            let is_stale = exceeded.is_some() || findings.iter().any(|it| it.kind == FindingKind::BackupStale);
            if !replace(&mut state.stale, is_stale) && is_stale {
                let longer_than = exceeded.map(tracing::field::display);
                tracing::error!(%cluster, repository, longer_than, "backup overdue: no recent backup succeeded");
                events.push(event(HookEvent::Stale, None));
            }
            let is_behind = state.evidence.capture.is_current == Some(false)
                && (state.is_history_behind || !state.is_postponed(FindingKind::HistoryBehind));
            if !replace(&mut state.is_history_behind, is_behind) && is_behind {
                tracing::error!(%cluster, repository, "history is lagging: the latest changes cannot be restored");
                events.push(event(HookEvent::Stale, Some("history")));
            }
            events
        })
    }
}
