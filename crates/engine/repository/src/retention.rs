//! Which backups are kept: one policy, and a reason for every decision.
//!
//! Pure: no store, no clock. [`decide_all`] is given what is known of all backups of one cluster.
//!
//! * The newest is the one whose data are newest, as [`listing::order`](crate::listing::order) has it.
//! * Where a revision has fallen, order by data and order by time differ, and no program can tell which one a person
//!   needs. Then every rule is applied to both, and what either keeps is kept: the best backup from before the fall, and
//!   the backups that are made since.
//! * Only backups that *count* use up a rule: verified, whole, undamaged, not dated in the future. One of a member that
//!   was cut off or behind does not count if there was a backup already whose data are as new.
//! * A rule of periods keeps the newest backup of each of the newest N periods *that have one*. A day without
//!   backups uses up none, so after an outage there are still seven daily ones. Periods are those of the
//!   calendar in the policy's time zone; the hour that daylight saving repeats is two hours. The backup that is the
//!   newest of its period stays it, so pruning often loses nothing that pruning once would have kept.
//! * `keep-within` counts back from the newest backup that counts, not from now: when backups stop, nothing ages
//!   away.
//! * Kept whatever the rules say: the newest backup that counts, by data and by time; the newest `min-backups` that do;
//!   pinned ones.
//! * A backup that is unverified, damaged or not whole is kept as long as none that is newer counts; then no rule
//!   keeps it.
//! * A backup dated in the future (a clock was wrong, ours or the writer's) is kept and uses up no rule, so that
//!   it cannot push out those that are newer in truth. When all are, because our own clock went back, all stay.
//! * Bases that were created for history displace no regular backup: the rules are applied a second
//!   time without them, and what either pass keeps is kept.
//! * `max-total-size` then removes the oldest until the rest fits, bases first, but never what the lines above keep.
//! * A policy without a rule keeps everything (that fits).

mod amount;
mod period;

pub use amount::{AmountError, Size, Within};
pub use period::Period;

use crate::{BackupId, Newness};
use jiff::{Timestamp, tz::TimeZone};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use std::{cmp::Reverse, collections::BTreeSet};
use units::Revision;

/// How many backups of a cluster are kept, and for how long. A rule that is 0 or absent keeps none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Policy {
    /// Keep the latest N backups. Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_last: u32,
    /// Keep N hourly backups (the latest of each hour; hours without a backup do not count).
    /// Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_hourly: u32,
    /// Keep N daily backups, counted the same way. Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_daily: u32,
    /// Keep N weekly backups (ISO weeks, starting on Monday). Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_weekly: u32,
    /// Keep N monthly backups. Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_monthly: u32,
    /// Keep N yearly backups. Default: `0`.
    #[serde(deserialize_with = "read_count")]
    pub keep_yearly: u32,
    /// Keep all backups within this duration of the latest: `15d`, `36h`, `6mo`, `1y`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_within: Option<Within>,
    /// Point-in-time recovery window, if history is captured. Default: back to the oldest retained
    /// backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_history: Option<Within>,
    /// Maximum total stored size of the cluster's backups. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_total_size: Option<Size>,
    /// Minimum number of verified backups to keep, regardless of other rules. Never less than one.
    /// Default: `1`.
    pub min_backups: u32,
    /// Time zone for hour and day boundaries, such as `Europe/Berlin`. Default: `UTC`.
    #[serde(with = "jiff::fmt::serde::tz::required")]
    pub time_zone: TimeZone,
}

/// Reads the N of a rule, which is often mistaken for a duration.
fn read_count<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
    u32::deserialize(from).map_err(|_| {
        D::Error::custom(
            "expected a number of backups, such as 7; for a duration such as 7d, use keep-within",
        )
    })
}

impl Default for Policy {
    /// No rule. The floor is 1, so that a policy does what its rules say and no more; more is for whoever wants
    /// something to fall back on when the last one is found damaged. UTC, so that every host decides the same.
    fn default() -> Self {
        Self {
            keep_last: 0,
            keep_hourly: 0,
            keep_daily: 0,
            keep_weekly: 0,
            keep_monthly: 0,
            keep_yearly: 0,
            keep_within: None,
            keep_history: None,
            max_total_size: None,
            min_backups: 1,
            time_zone: TimeZone::UTC,
        }
    }
}

impl Policy {
    /// Whether any rule says what to keep. If none does, everything is kept.
    pub fn has_rule(&self) -> bool {
        self.keep_last > 0
            || self.keep_within.is_some()
            || self.periods().any(|(_, periods)| periods > 0)
    }

    /// The rules of periods, the shortest first.
    fn periods(&self) -> impl Iterator<Item = (Period, u32)> {
        [
            (Period::Hour, self.keep_hourly),
            (Period::Day, self.keep_daily),
            (Period::Week, self.keep_weekly),
            (Period::Month, self.keep_monthly),
            (Period::Year, self.keep_yearly),
        ]
        .into_iter()
    }
}

/// What a decision needs to know of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionCandidate {
    /// Its name, its times and its revision.
    pub newness: Newness,
    /// What it has in the store.
    pub bytes: u64,
    /// What it is worth.
    pub soundness: Soundness,
    /// Names of the pins on it.
    pub pins: Vec<String>,
    /// Whether it was created as a base for history, rather than by a schedule or a person.
    pub is_history_base: bool,
}

/// Whether a backup can be relied on, as far as is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Soundness {
    /// It was verified, and nothing speaks against it.
    Verified,
    /// It was stored without proof.
    Unverified,
    /// A check found damage, or an object is missing or has the wrong size.
    Damaged,
}

/// What happens to one backup, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionDecision {
    /// The backup that is decided about.
    pub id: BackupId,
    /// Whether it is kept.
    pub keep: bool,
    /// All that keeps it, or the one reason why nothing does. Never empty.
    pub reasons: Vec<RetentionReason>,
}

/// Why a backup is kept or removed.
#[derive(Clone, Debug, PartialEq, Eq, strum::Display)]
pub enum RetentionReason {
    /// Kept: the policy has no rule.
    #[strum(to_string = "the policy has no rule")]
    NoRules,
    /// Kept: it may be of another key or an earlier release, and no rule counts it.
    #[strum(to_string = "not authenticated, so no rule applies")]
    Unauthenticated,
    /// Kept: a pin holds it.
    #[strum(to_string = "pinned by {name}")]
    Pinned {
        /// The pin's name.
        name: String,
    },
    /// Kept: another owner's policy keeps it.
    #[strum(to_string = "kept by {owner}")]
    OtherPolicy {
        /// The owner's name.
        owner: String,
    },
    /// Kept: only its owner may delete it.
    #[strum(to_string = "belongs to {owner}")]
    OtherOwner {
        /// The owner's name.
        owner: String,
    },
    /// Kept: the newest that counts.
    #[strum(to_string = "the newest verified")]
    NewestVerified,
    /// Kept: the latest verified backup that is not a base for history.
    #[strum(to_string = "the latest regular backup")]
    LatestRegular,
    /// Kept only because newer bases for history do not count against the rules.
    #[strum(to_string = "history bases not counted")]
    BasesNotCounted,
    /// Kept only because backups that arrived late, and notes of damage, do not count.
    #[strum(to_string = "late backups and damage not counted")]
    Witnessed,
    /// Kept: the one that was made last of those that count, although an earlier one has a higher revision.
    #[strum(to_string = "the last that was made, though an earlier one is newer by revision")]
    LastMade,
    /// Kept by a rule, although backups with lower revisions were made since.
    #[strum(to_string = "its revision {revision} is higher than that of later ones")]
    HigherRevision {
        /// Its revision.
        revision: Revision,
    },
    /// Kept: one of the newest so many.
    #[strum(to_string = "floor: min-backups {min_backups}")]
    Floor {
        /// `min-backups`.
        min_backups: u32,
    },
    /// Kept: dated after now.
    #[strum(to_string = "dated in the future: {started:.0}")]
    Future {
        /// The date.
        started: Timestamp,
    },
    /// Kept: unverified or damaged, but nothing newer is better.
    #[strum(to_string = "nothing newer is verified")]
    NothingBetter,
    /// Kept: one of the newest.
    #[strum(to_string = "last {rank} of {of}")]
    Last {
        /// Which, from 1.
        rank: u32,
        /// `keep-last`.
        of: u32,
    },
    /// Kept: the newest of its hour, day, week, month or year.
    #[strum(to_string = "{period} {rank} of {of}")]
    Newest {
        /// Of what.
        period: Period,
        /// Of which, from 1, the newest.
        rank: u32,
        /// Of how many.
        of: u32,
    },
    /// Kept: not older than the newest by more than this.
    #[strum(to_string = "within {0}")]
    Within(Within),
    /// History that is kept begins with it.
    #[strum(to_string = "history goes on from it")]
    HistoryBase,
    /// The way to a mark begins with it, or that of a running restore.
    #[strum(to_string = "the base of mark {name}")]
    Marked {
        /// The name of the mark.
        name: String,
    },
    /// Kept: two clusters have backups under this name.
    #[strum(to_string = "it may be another cluster's")]
    SharedName,
    /// Kept: the data changed abruptly here, and the earlier cluster may still be running.
    #[strum(to_string = "next to a recent restore or rollback")]
    RecentRestore,
    /// Kept: the latest backup with a host's included files.
    #[strum(to_string = "the latest files of host {host}")]
    HostFiles {
        /// The host's name.
        host: String,
    },
    /// Kept: no later backup has its included files.
    #[strum(to_string = "the last copy of its included files")]
    LastFiles,
    /// Kept: the members' data differed in the later backups.
    #[strum(to_string = "the last backup before the members differed")]
    LastAgreed,
    /// It includes the k3s or RKE2 server token that another kept backup needs.
    #[strum(to_string = "has the server token of a kept backup")]
    ServerToken,
    /// Kept: another host's included files as of a pinned backup.
    #[strum(to_string = "a host's files for a pinned backup")]
    PinnedFiles,
    /// Kept: the last backup for earlier recipients.
    #[strum(to_string = "no backup with the later recipients has been verified with its key")]
    EarlierKey,
    /// Removed: it counts, but no rule wants it.
    #[strum(to_string = "no rule keeps it")]
    NoRuleKeeps,
    /// Removed: it was never verified, and a newer one is.
    #[strum(to_string = "never verified, and a newer one is")]
    Unverified,
    /// Removed: it is damaged, and a newer one is not.
    #[strum(to_string = "damaged, and a newer one is not")]
    Damaged,
    /// Removed: it is of a member that was cut off or behind, and an earlier one has data that are as new.
    #[strum(to_string = "of a member that was behind, and an earlier one is as new")]
    Doubtful,
    /// Removed: there is no room.
    #[strum(to_string = "over max-total-size {max}")]
    OverSize {
        /// `max-total-size`.
        max: Size,
    },
}

impl RetentionReason {
    /// Whether `max-total-size` leaves alone what is kept for this reason.
    fn outweighs_size(&self) -> bool {
        matches!(
            self,
            Self::Pinned { .. }
                | Self::NewestVerified
                | Self::LatestRegular
                | Self::LastMade
                | Self::Floor { .. }
                | Self::Future { .. }
                | Self::NothingBetter
        )
    }
}

/// Decides over all backups of one cluster; the newest first, whatever the order they are given in.
pub fn decide_all(
    candidates: &[RetentionCandidate],
    now: Timestamp,
    policy: &Policy,
) -> Vec<RetentionDecision> {
    let mut sorted: Vec<&RetentionCandidate> = candidates.iter().collect();
    sorted.sort_by_key(|candidate| Reverse(candidate.newness));

    let mut decisions = apply_rules(&sorted, now, policy);
    if sorted.iter().any(|candidate| candidate.is_history_base) {
        keep_displaced(&sorted, &mut decisions, now, policy);
    }
    if let Some(max) = policy.max_total_size {
        make_room(&sorted, &mut decisions, max);
    }
    decisions
}

/// Keeps the regular backups that the rules would keep if there were no bases for history.
fn keep_displaced(
    sorted: &[&RetentionCandidate],
    decisions: &mut [RetentionDecision],
    now: Timestamp,
    policy: &Policy,
) {
    let (regular, decisions): (Vec<&RetentionCandidate>, Vec<_>) = sorted
        .iter()
        .zip(decisions)
        .filter(|(candidate, _)| !candidate.is_history_base && counts(candidate, now))
        .unzip();
    for (decision, alone) in decisions.into_iter().zip(apply_rules(&regular, now, policy)) {
        if !alone.keep {
            continue;
        }
        let is_displaced = !std::mem::replace(&mut decision.keep, true);
        if is_displaced {
            decision.reasons.clear();
        }
        for reason in alone.reasons {
            if (is_displaced || reason.outweighs_size()) && !decision.reasons.contains(&reason) {
                decision.reasons.push(match reason {
                    RetentionReason::NewestVerified => RetentionReason::LatestRegular,
                    reason => reason,
                });
            }
        }
        if is_displaced {
            decision.reasons.push(RetentionReason::BasesNotCounted);
        }
    }
}

/// Applies all rules except `max-total-size` to backups that are sorted latest first.
fn apply_rules(
    sorted: &[&RetentionCandidate],
    now: Timestamp,
    policy: &Policy,
) -> Vec<RetentionDecision> {
    let mut decisions = RuleWalk::apply(NewestBy::Data, policy, sorted, now);
    if sorted.iter().any(|candidate| candidate.newness.is_surpassed()) {
        let mut by_time = sorted.to_vec();
        by_time.sort_by_key(|candidate| Reverse((candidate.newness.started, candidate.newness.id)));
        let of_time = RuleWalk::apply(NewestBy::Time, policy, &by_time, now);
        for (candidate, decision) in sorted.iter().zip(&mut decisions) {
            let of_time = of_time.iter().find(|other| other.id == decision.id);
            keep_either(candidate, decision, of_time.expect("one for each backup"));
        }
    }
    decisions
}

/// Keeps a backup if one of the two orders keeps it, and says why.
fn keep_either(
    candidate: &RetentionCandidate,
    by_data: &mut RetentionDecision,
    by_time: &RetentionDecision,
) {
    match (by_data.keep, by_time.keep) {
        (false, true) => *by_data = by_time.clone(),
        (true, false) => {
            let revision = candidate.newness.revision;
            by_data.reasons.push(RetentionReason::HigherRevision { revision });
        }
        (true, true)
            if by_time.reasons.contains(&RetentionReason::LastMade)
                && !by_data.reasons.contains(&RetentionReason::NewestVerified) =>
        {
            by_data.reasons.push(RetentionReason::LastMade);
        }
        _ => {}
    }
}

/// What "newest" means to a rule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NewestBy {
    /// By how new the data are.
    Data,
    /// By when a backup was begun.
    Time,
}

/// Rules on their way from the newest backup to the oldest.
struct RuleWalk<'a> {
    order: NewestBy,
    policy: &'a Policy,
    now: Timestamp,
    /// The time back to which `keep-within` reaches.
    within_from: Option<Timestamp>,
    /// How many that count have been seen.
    counted: u32,
    /// The periods that have been seen, by kind.
    seen: Vec<(Period, u32, BTreeSet<period::Key>)>,
}

impl<'a> RuleWalk<'a> {
    /// Decides over backups that are sorted by `order`, the newest first.
    fn apply(
        order: NewestBy,
        policy: &'a Policy,
        sorted: &[&RetentionCandidate],
        now: Timestamp,
    ) -> Vec<RetentionDecision> {
        let newest = sorted.iter().find(|candidate| counts(candidate, now));
        let within_from = newest
            .zip(policy.keep_within)
            .map(|(newest, within)| within.before(order.time_of(newest), &policy.time_zone));
        let seen = policy.periods().map(|(period, of)| (period, of, BTreeSet::new())).collect();
        let mut rules = Self { order, policy, now, within_from, counted: 0, seen };
        sorted.iter().map(|candidate| rules.decide(candidate)).collect()
    }

    fn decide(&mut self, candidate: &RetentionCandidate) -> RetentionDecision {
        let mut reasons: Vec<_> = candidate
            .pins
            .iter()
            .map(|name| RetentionReason::Pinned { name: name.clone() })
            .collect();
        let started = candidate.newness.started;
        if started > self.now {
            reasons.push(RetentionReason::Future { started });
        } else if counts(candidate, self.now) {
            self.count(candidate, &mut reasons);
        } else if self.counted == 0 {
            reasons.push(RetentionReason::NothingBetter);
        }
        if reasons.is_empty() && !self.policy.has_rule() {
            reasons.push(RetentionReason::NoRules);
        }
        let keep = !reasons.is_empty();
        if !keep {
            reasons.push(match candidate.soundness {
                Soundness::Verified if is_outdone(candidate) => RetentionReason::Doubtful,
                Soundness::Verified => RetentionReason::NoRuleKeeps,
                Soundness::Unverified => RetentionReason::Unverified,
                Soundness::Damaged => RetentionReason::Damaged,
            });
        }
        RetentionDecision { id: candidate.newness.id, keep, reasons }
    }

    /// Every rule over a backup that counts.
    fn count(&mut self, candidate: &RetentionCandidate, reasons: &mut Vec<RetentionReason>) {
        self.counted = self.counted.saturating_add(1);
        let (rank, policy) = (self.counted, self.policy);
        if rank == 1 {
            reasons.push(match self.order {
                NewestBy::Data => RetentionReason::NewestVerified,
                NewestBy::Time => RetentionReason::LastMade,
            });
        }
        if rank <= policy.keep_last {
            reasons.push(RetentionReason::Last { rank, of: policy.keep_last });
        }
        let time = self.order.time_of(candidate);
        let zoned = time.to_zoned(policy.time_zone.clone());
        for (period, of, seen) in &mut self.seen {
            // A full set never keeps another, so it need not grow.
            if seen.len() < *of as usize && seen.insert(period.key(&zoned)) {
                let rank = u32::try_from(seen.len()).expect("no more than `of`, which is a u32");
                reasons.push(RetentionReason::Newest { period: *period, rank, of: *of });
            }
        }
        if let Some(within) = policy.keep_within
            && self.within_from.is_some_and(|from| time >= from)
        {
            reasons.push(RetentionReason::Within(within));
        }
        if rank <= policy.min_backups {
            reasons.push(RetentionReason::Floor { min_backups: policy.min_backups });
        }
    }
}

impl NewestBy {
    fn time_of(self, candidate: &RetentionCandidate) -> Timestamp {
        match self {
            Self::Data => candidate.newness.dated,
            Self::Time => candidate.newness.started,
        }
    }
}

/// Whether rules may rely on it.
fn counts(candidate: &RetentionCandidate, now: Timestamp) -> bool {
    candidate.soundness == Soundness::Verified
        && candidate.newness.started <= now
        && !is_outdone(candidate)
}

/// Whether it is of a member that was not in good health, and there was a better one already.
fn is_outdone(candidate: &RetentionCandidate) -> bool {
    !candidate.newness.is_undoubted && candidate.newness.is_surpassed()
}

/// Turns decisions over, the oldest first, until what is kept fits; what does not count goes first, then bases.
fn make_room(sorted: &[&RetentionCandidate], decisions: &mut [RetentionDecision], max: Size) {
    let kept = sorted.iter().zip(&*decisions).filter(|(_, decision)| decision.keep);
    let mut total = kept.map(|(candidate, _)| candidate.bytes).fold(0, u64::saturating_add);
    let turn_of = |candidate: &RetentionCandidate| match candidate.soundness {
        Soundness::Unverified | Soundness::Damaged => 0,
        Soundness::Verified if candidate.is_history_base => 1,
        Soundness::Verified => 2,
    };
    for turn in 0..=2 {
        for (candidate, decision) in sorted.iter().zip(&mut *decisions).rev() {
            if total <= max.bytes() {
                return;
            }
            if turn_of(candidate) == turn
                && decision.keep
                && !decision.reasons.iter().any(RetentionReason::outweighs_size)
            {
                total = total.saturating_sub(candidate.bytes);
                *decision = RetentionDecision {
                    id: candidate.newness.id,
                    keep: false,
                    reasons: vec![RetentionReason::OverSize { max }],
                };
            }
        }
    }
}

#[cfg(test)]
mod tests;
