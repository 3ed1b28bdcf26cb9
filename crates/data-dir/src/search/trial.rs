//! One base, tried: does the log continue it, does it agree with the log, and how far does it lead?

use super::{FoundState, Search};
use crate::{
    clock::Clock,
    log::MemberLog,
    member::UseLog,
    point::{HistoryPoint, PointError},
    report::{BaseOrigin, DatabaseCheck, LogLoss, ReachedPoint, Replayed, StateReport},
};
use bolt::{BoltError, Db};
use etcd_apply::{
    ApplyError, Change, Comparison, Mismatch, RaftLog, apply, check_newest_records,
    compare_with_replay, consistent_index, empty_database,
};
use etcd_raftfiles::wal::Entries;
use units::Revision;

/// Why a base is of no use.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unfit {
    #[error("it is missing")]
    Missing,
    #[error("etcd is writing to it")]
    InUse,
    #[error("it is damaged: {0}")]
    Unreadable(#[from] BoltError),
    #[error("it is damaged: {findings} finding{}", if *findings == 1 { "" } else { "s" })]
    Damaged { findings: u64 },
    #[error("it looks sound but is damaged: {0}")]
    Differs(Mismatch),
    #[error(
        "it looks sound but is damaged: its tree lacks revision {revision}, which other pages of the file have"
    )]
    Outdated { revision: i64 },
    #[error("its pages are valid, but the value written at revision {revision} is damaged")]
    DamagedValue { revision: i64 },
    #[error("etcd has purged the entries before {first}")]
    Purged { first: u64 },
    #[error("the cluster was restored from a backup, so it did not begin empty")]
    Restored,
    #[error("it does not end at an entry of any log")]
    Detached,
    #[error("it leads to other records than those in the pages of the database")]
    OtherHistory,
    #[error(
        "the log has not led to it: it is of the time before the cluster was restored or made anew"
    )]
    OtherLife,
    #[error("{0}")]
    Unavailable(String),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error(transparent)]
    Point(#[from] PointError),
}

impl Unfit {
    /// Whether the reason lies in what the log asks for, or in whose log it is.
    pub(super) fn holds_for_any_base(&self) -> bool {
        use ApplyError::{Impossible, LogBehindDatabase, MissingEntries, OtherTerm, Read};
        let Self::Apply(error) = self else { return false };
        !matches!(
            error,
            Read(_)
                | MissingEntries { .. }
                | LogBehindDatabase { .. }
                | OtherTerm { .. }
                | Impossible { .. }
        )
    }
}

impl<'a> Search<'a> {
    /// Applies the log to a base whose pages are sound.
    pub(super) fn continue_base<'b>(
        &self,
        origin: &BaseOrigin,
        base: Db<'b>,
    ) -> Result<FoundState<'b>, Unfit>
    where
        'a: 'b,
    {
        let stretch =
            self.log.as_ref().map(|log| find_stretch(log, origin, &base)).transpose()?.flatten();
        let check = self.check_base(origin, base, stretch)?;
        if check != DatabaseCheck::Complete && !matches!(origin, BaseOrigin::Backup(_)) {
            self.check_values(&base)?;
        }
        let index = consistent_index(&base)?;
        let entries = stretch.map_or_else(Entries::default, |stretch| match self.member.log {
            UseLog::Committed => stretch.entries.after(index).up_to(stretch.commit),
            _ => stretch.entries.after(index),
        });
        let mut witnesses = self.witnesses.clone();
        let applied = apply(&base, entries, &mut |_, changes| {
            changes.iter().for_each(|change| witnesses.hear(change));
        })?;
        if *origin != BaseOrigin::Database && witnesses.contradict() {
            return Err(Unfit::OtherHistory);
        }
        let report = StateReport { base: origin.clone(), check, ..StateReport::default() };
        let reach = stretch.map_or(index, RaftLog::last_index);
        let mut state = FoundState { applied, report, stretch: stretch.cloned(), reach };
        state.report.loss = self.measure_loss(&state)?;
        if let Some(point) = &self.member.at {
            self.rewind(&mut state, point)?;
        }
        state.report.revision = Revision(state.applied.revision);
        let replayed = |log: &MemberLog<'_>| {
            Replayed::new(&state.applied, stretch.unwrap_or(&log.stretches[0]), log.torn_tail())
        };
        state.report.replayed = self.log.as_ref().map(replayed);
        Ok(state)
    }

    /// Holds a base against the log: silent damage is the worst, and a backup may be of another life of the cluster.
    fn check_base(
        &self,
        origin: &BaseOrigin,
        base: Db<'_>,
        stretch: Option<&RaftLog<'_>>,
    ) -> Result<DatabaseCheck, Unfit> {
        let is_proved = matches!(origin, BaseOrigin::Empty | BaseOrigin::Backup(_));
        if !is_proved && self.compare_with_older_state(base)? {
            return Ok(DatabaseCheck::Complete);
        }
        let Some(stretch) = stretch else {
            // The disk has lost the end of the log, so it may have lost pages of the tree, and only the file itself can show that.
            let in_tree =
                Change::newest_in(&base).map_err(ApplyError::from)?.map(|newest| newest.revision());
            let lost = self
                .witnesses
                .newest_revision()
                .filter(|newest| self.log.is_some() && Some(*newest) > in_tree);
            return lost
                .map_or(Ok(DatabaseCheck::None), |revision| Err(Unfit::Outdated { revision }));
        };
        match check_newest_records(&base, &stretch.entries).map_err(ApplyError::from)? {
            Some(_) if is_proved => Err(Unfit::OtherLife),
            Some(mismatch) => Err(Unfit::Differs(mismatch)),
            None if is_proved => Ok(DatabaseCheck::Complete),
            None => Ok(DatabaseCheck::NewestRecords),
        }
    }

    /// Says whether every record could be compared with what the log makes of nothing, or of a backup that was named.
    fn compare_with_older_state(&self, db: Db<'_>) -> Result<bool, Unfit> {
        let index = consistent_index(&db)?;
        for stretch in self.log.iter().flat_map(|log| &log.stretches) {
            let backups = self.member.bases.iter().map(|base| base.db());
            let backups = backups
                .filter(|base| consistent_index(base).is_ok_and(|end| (1..=index).contains(&end)));
            for older in stretch.begins_with_cluster.then(empty_database).into_iter().chain(backups)
            {
                match stretch
                    .continue_database(&older)
                    .and_then(|entries| compare_with_replay(&db, &older, &entries))
                {
                    Ok(Comparison::Differs(mismatch)) => return Err(Unfit::Differs(mismatch)),
                    Ok(Comparison::Same) if stretch.last_index() >= index => return Ok(true),
                    // What cannot be applied with certainty proves nothing.
                    _ => {}
                }
            }
        }
        Ok(false)
    }

    /// Counts what the member is known to have had beyond this state.
    fn measure_loss(&self, state: &FoundState<'_>) -> Result<Option<LogLoss>, ApplyError> {
        if self.log.is_none() {
            return Ok(None);
        }
        let revision = Revision(state.applied.revision);
        let in_pages = self
            .witnesses
            .newest_revision()
            .map_or(0, |newest| Revision(newest).writes_since(revision));
        let left_out = state.reach - state.applied.consistent_index;
        let entries =
            self.newest_index().saturating_sub(state.reach).max(in_pages.saturating_sub(left_out));
        if entries == 0 && state.stretch.is_some() && !self.ends_in_damage() {
            return Ok(None);
        }
        let clock = Clock::read(&state.applied, self.sources.files.segment_times())?;
        Ok(Some(LogLoss { entries, seconds: clock.estimate_seconds_of(entries) }))
    }

    fn rewind(&self, state: &mut FoundState<'_>, point: &HistoryPoint) -> Result<(), Unfit> {
        let clock = Clock::read(&state.applied, self.sources.files.segment_times())?;
        let (revision, newest) = (
            point.resolve(&state.applied, &clock, &mut state.report.point_warnings)?,
            Revision(state.applied.revision),
        );
        if revision == newest {
            return Ok(());
        }
        let log = state.stretch.as_ref().map(|stretch| stretch.entries.clone()).unwrap_or_default();
        let (earlier, guessed_leases) = state.applied.rewind(revision.0, &log)?;
        if earlier.consistent_index == 0 {
            state.stretch = None;
        }
        if state.report.check != DatabaseCheck::None {
            state.report.loss = None;
        }
        state.applied = earlier;
        state.report.point =
            Some(ReachedPoint { written: clock.date(revision), newest, guessed_leases });
        Ok(())
    }
}

/// The most recent stretch that continues the base; `None` for the member's own database where it ends in a part of the log that
/// is lost.
fn find_stretch<'l, 'a>(
    log: &'l MemberLog<'a>,
    origin: &BaseOrigin,
    base: &Db<'_>,
) -> Result<Option<&'l RaftLog<'a>>, Unfit> {
    if matches!(origin, BaseOrigin::Backup(_)) && consistent_index(base)? == 0 {
        return Err(Unfit::Detached);
    }
    let mut reason = None;
    for stretch in &log.stretches {
        match stretch.continue_database(base) {
            // etcd makes an empty database where it finds none, which only the cluster's first entry continues.
            Ok(_) if consistent_index(base)? == 0 && !stretch.begins_with_cluster => {
                reason = Some(Unfit::Restored);
            }
            Ok(_) => return Ok(Some(stretch)),
            Err(error)
                if !matches!(reason, Some(Unfit::Apply(ApplyError::LogBehindDatabase { .. }))) =>
            {
                reason = Some(error.into());
            }
            Err(_) => {}
        }
    }
    match reason.expect("a log has a stretch") {
        Unfit::Apply(ApplyError::LogBehindDatabase { .. }) if *origin == BaseOrigin::Database => {
            Ok(None)
        }
        reason => Err(reason),
    }
}
