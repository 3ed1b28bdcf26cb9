//! Chooses the point of a store that a restore takes.
//!
//! Where history is recorded, `latest` moves with every write. The choice is therefore kept in the status: for some minutes
//! while it waits for its confirmation, and for good once it is checked.

use super::{
    decide::{ResolvedSource, SOURCE_REFRESH_INTERVAL, SourceError},
    later_writes,
    target::survey_target,
};
use crate::{
    api::{EtcdRestore, RestorePhase, RestoreSource, RestoredHistory, RestoredMember, StorePoint},
    conditions::whole_seconds,
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    help::{in_objects, select_store},
    secrets,
};
use advice::{Explain, FailureKind, OnLoss, Selection};
use codec::CodecError;
use history::{ChosenPoint, HistoryError, RestorePoint};
use jiff::Timestamp;
use kube::ResourceExt;
use repository::{Manifest, RepositoryError, lineage::SeveralLines, listing::FindError};
use source::{LineChoice, LiveState, Notices, ReadOptions, RepositoryPoint};
use std::sync::mpsc;
use units::Revision;

pub(super) async fn resolve_point(
    context: &OperatorContext,
    restore: &EtcdRestore,
    asked: StorePoint,
) -> Result<ResolvedSource, SourceError> {
    let (status, now) = (restore.status.clone().unwrap_or_default(), Timestamp::now());
    let is_confirmed = status.phase == Some(RestorePhase::Checking);
    let kept = status.history.filter(|it| it.asked == asked && is_kept(it, is_confirmed, now));
    let at = kept.as_ref().map_or(&asked.at, |kept| &kept.point);
    let at: RestorePoint = at.parse().map_err(|error| refuse_field("at", &error))?;
    let (sender, notices) = mpsc::channel();
    let options = ReadOptions {
        spool_dir: context.settings.spool.clone(),
        notices: Notices::new(move |notice| _ = sender.send(notice)),
        keyring: None,
        lines: LineChoice::BeforeOutage,
        on_loss: OnLoss::accept_if(restore.spec.accept_loss),
        live: if kept.is_none() { query_target(context, restore).await } else { None },
        elsewhere: source::Elsewhere::default(),
    };
    let namespace = restore.namespace().unwrap_or_default();
    let selection = select_store(&namespace, &asked.name, &asked.cluster);
    let place = secrets::resolve_store_with_keys(context, &namespace, &asked.name).await?;
    let cluster = asked.cluster.parse().map_err(|error| refuse_field("cluster", &error))?;
    let repository = place.open_repository().await.map_err(|error| Failure::caused_by(&error))?;
    let identities = place.identities;
    let choosing = RepositoryPoint::choose(repository, cluster, &at, identities, &options);
    let mut point = choosing.await.map_err(|error| classify_error(&error, &selection))?;
    if let Some(several) = &point.outage
        && !is_outage_served(context, restore, several).await
    {
        return Err(classify_error(&HistoryError::SeveralLines(several.clone()), &selection));
    }
    if kept.is_none() {
        point.count_keys().await;
    }
    let chosen = &point.chosen;
    point.check_decryptable().map_err(|_| missing_key(&chosen.backup.manifest, &asked.name))?;
    point.check_losses().map_err(|refused| Failure {
        reason: ConditionReason::KnownLoss,
        ..Failure::settings(
            refused.to_string(),
            in_objects(&refused.advice().selecting(&selection)),
        )
    })?;
    if kept.is_none() {
        later_writes::check(context, restore, &asked, &point).await?;
    }
    if is_confirmed && kept.is_none() {
        // Nobody has to take the hold back, however the restore ends: it expires.
        point.access.hold_point(chosen).await;
    }
    let history = kept.or_else(|| {
        // A fallen revision has its own condition.
        let fallen = chosen.fallen.as_ref().map(ToString::to_string);
        let lines = notices.try_iter().filter_map(|notice| notice.to_line());
        let mut warnings: Vec<_> = lines.filter(|line| Some(line) != fallen.as_ref()).collect();
        let discarded = point.outage.as_ref().and_then(|several| several.describe_discarded());
        warnings.extend(discarded.map(|what| format!("the restore discards {what}")));
        (chosen.has_history || !warnings.is_empty()).then(|| RestoredHistory {
            asked: asked.clone(),
            chosen_at: whole_seconds(now),
            point: chosen.to_fixed_point().to_string(),
            time: chosen.replay.as_ref().map(|replay| whole_seconds(replay.received)),
            recorded_revision: if chosen.has_history { chosen.highest } else { Revision::UNSET },
            warnings,
        })
    });
    Ok(describe_source(chosen, asked, history, &selection))
}

/// The revision that a confirmed restore's target serves, which history must first reach.
async fn query_target(context: &OperatorContext, restore: &EtcdRestore) -> Option<LiveState> {
    restore.spec.confirm.as_ref()?;
    let survey = survey_target(context, restore, restore.spec.target.stateful_set.as_ref()?);
    let served = survey.await.ok()?.served;
    let (cluster_id, revision) = served.into_iter().max_by_key(|(_, revision)| *revision)?;
    Some(LiveState { cluster_id, revision, auth_fingerprint: None })
}

/// Whether the target serves the line after a loss, and is still behind the line before it.
async fn is_outage_served(
    context: &OperatorContext,
    restore: &EtcdRestore,
    several: &SeveralLines,
) -> bool {
    let Some((target, (lost, later))) =
        restore.spec.target.stateful_set.as_ref().zip(several.find_outage())
    else {
        return false;
    };
    let Ok(survey) = survey_target(context, restore, target).await else { return false };
    survey.revision < lost.revision
        && survey.served.iter().any(|(id, revision)| later.may_be_served_by(id, *revision))
}

/// Whether an earlier choice still applies.
fn is_kept(choice: &RestoredHistory, is_confirmed: bool, now: Timestamp) -> bool {
    // Without history, nothing protects the chosen backup from retention.
    let is_pinned = is_confirmed && choice.recorded_revision > Revision::UNSET;
    is_pinned || now.duration_since(choice.chosen_at.0).unsigned_abs() < SOURCE_REFRESH_INTERVAL
}

fn describe_source(
    chosen: &ChosenPoint,
    asked: StorePoint,
    history: Option<RestoredHistory>,
    selection: &Selection,
) -> ResolvedSource {
    let id = chosen.backup.id().to_string();
    let at = history.as_ref().map_or(&id, |history| &history.point).clone();
    let members = chosen.backup.manifest.etcd.members.iter().map(|member| RestoredMember {
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
    });
    ResolvedSource {
        source: RestoreSource {
            store: Some(StorePoint { at, ..asked }),
            ..RestoreSource::default()
        },
        backup: Some(id),
        revision: Some(chosen.revision()),
        highest: chosen.highest,
        members: members.collect(),
        fallen: chosen.fallen.as_ref().map(|fallen| match fallen.loss.as_deref() {
            Some(repository::listing::ReportedLoss { loss, .. }) => {
                format!("{loss}; the last point before that is {}", loss.name_last_good_point())
            }
            None => format!("{fallen}; {}", in_objects(&fallen.advice().selecting(selection))),
        }),
        history,
    }
}

fn refuse_field(field: &str, error: &(dyn std::error::Error + 'static)) -> SourceError {
    SourceError::Permanent(Failure::of_setting(
        &format!("spec.source.store.{field}"),
        error,
        "create an EtcdRestore with a valid value",
    ))
}

/// Tells a point that is not there from a store or a key that may still come.
fn classify_error(error: &HistoryError, selection: &Selection) -> SourceError {
    let command = match error {
        HistoryError::SeveralLines(lines) => {
            let remedy = "set spec.source.store.at to one of these points";
            return SourceError::Temporary(Failure::settings(lines.summarize(), remedy));
        }
        HistoryError::Find(FindError::Unauthenticated(_)) => {
            return Failure::caused_by(error).into();
        }
        HistoryError::Find(_) => "lifeboat list",
        HistoryError::NoHistory { .. }
        | HistoryError::MarkOrBackup { .. }
        | HistoryError::NoSuchPoint { .. }
        | HistoryError::AheadOfHistory(_)
        | HistoryError::Repository(RepositoryError::NoSuchMark { .. }) => "lifeboat history status",
        HistoryError::Codec(CodecError::NotForUs { .. }) => {
            return Failure { reason: ConditionReason::KeyMissing, ..Failure::caused_by(error) }
                .into();
        }
        HistoryError::Repository(_) => return Failure::caused_by(error).into(),
        _ if error.kind() == FailureKind::Damaged => {
            return SourceError::Permanent(Failure::caused_by(error));
        }
        _ => return Failure::caused_by(error).into(),
    };
    let remedy = format!(
        "create an EtcdRestore for a different point; `{command}` shows what is in the store"
    );
    SourceError::Permanent(Failure {
        reason: ConditionReason::BackupMissing,
        ..Failure::of_setting("spec.source", error, selection.complete(&remedy, &[]))
    })
}

/// Reports that none of the store's keys can decrypt the backup.
fn missing_key(manifest: &Manifest, store: &str) -> Failure {
    let recipients = manifest.expected_db().recipients.join(", ");
    Failure {
        reason: ConditionReason::KeyMissing,
        ..Failure::settings(
            format!(
                "backup {} is encrypted to {recipients}, and no matching private key is configured",
                manifest.id
            ),
            format!(
                "reference the private key in spec.encryption.identities of BackupStore {store:?}"
            ),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_expires_unless_it_is_confirmed_and_the_store_has_history() {
        for (recorded_revision, is_confirmed, age_seconds, expected) in [
            (Revision(7), true, 3600, true),
            (Revision(7), false, 299, true),
            (Revision(7), false, 300, false),
            (Revision::UNSET, true, 299, true),
            (Revision::UNSET, true, 300, false),
        ] {
            let choice = RestoredHistory {
                asked: StorePoint { name: "s".into(), cluster: "prod".into(), at: "latest".into() },
                chosen_at: whole_seconds(Timestamp::UNIX_EPOCH),
                point: String::new(),
                time: None,
                recorded_revision,
                warnings: Vec::new(),
            };
            let now = Timestamp::from_second(age_seconds).unwrap();
            let found = is_kept(&choice, is_confirmed, now);
            assert_eq!(found, expected, "{recorded_revision:?} {is_confirmed} {age_seconds}");
        }
    }
}
