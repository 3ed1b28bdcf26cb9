//! The log, read key by key where the state that it was applied to is known only in part.
//!
//! A put or a deletion without a condition decides its key, whatever was before. So does the one request that can have made the
//! key's newest record. A condition is judged by what is known of its key then; where that is not enough, the likely branch is
//! taken, and the keys of both branches are doubtful until something decides them again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use etcd_raftfiles::wal::Entries;
use etcd_schema::{KeyValue, bucket};

use super::pages::{FoundRecord, PageFindings};
use super::{Doubt, KeyVerdict};
use crate::alarms::{Alarms, Gate};
use crate::auth::AuthStore;
use crate::change::Change;
use crate::range::KeyRange;
use crate::request::{Compare, Op, Request, Target};
use crate::txn::holds_for;

/// What a key is at some entry.
#[derive(Clone, Copy, Default)]
pub(super) enum KeyState<'a> {
    /// Nothing is known.
    #[default]
    Unknown,
    /// It has a record of the database.
    Stored(Change<'a>),
    /// It has a value of the log, whose revisions are not known.
    Logged(KeyValue<'a>),
    Deleted,
}

/// All that is known of one key.
#[derive(Clone, Copy, Default)]
pub(super) struct KeyTrace<'a> {
    found: Option<FoundRecord<'a>>,
    /// How many operations of the log can have made that record.
    makers: usize,
    state: KeyState<'a>,
    doubt: Option<Doubt>,
    /// The greatest revision that a transaction has expected the key to have.
    expected_revision: i64,
}

/// Whether an operation was carried out, or a condition held.
#[derive(Clone, Copy)]
struct Guess {
    is_likely: bool,
    is_certain: bool,
}

pub(super) struct LogReading<'a> {
    pub(super) keys: BTreeMap<&'a [u8], KeyTrace<'a>>,
    pub(super) lost_revisions: Vec<RangeInclusive<i64>>,
    /// Whether a lease exists, where that is known.
    leases: HashMap<i64, bool>,
    /// The keys that have had each lease.
    attached: HashMap<i64, Vec<&'a [u8]>>,
}

impl<'a> KeyState<'a> {
    fn of(change: Change<'a>) -> Self {
        if change.id.tombstone { Self::Deleted } else { Self::Stored(change) }
    }

    fn key_value(self) -> Option<KeyValue<'a>> {
        match self {
            Self::Stored(Change { kv, .. }) | Self::Logged(kv) => Some(kv),
            Self::Unknown | Self::Deleted => None,
        }
    }
}

impl<'a> KeyTrace<'a> {
    /// The state at the end, with the revisions of its record if it has that value.
    pub(super) fn final_state(&self) -> KeyState<'a> {
        match (self.state, self.found.map(|found| KeyState::of(found.change))) {
            (KeyState::Logged(kv), Some(KeyState::Stored(found)))
                if (kv.value, kv.lease) == (found.kv.value, found.kv.lease) =>
            {
                KeyState::Stored(found)
            }
            (state, _) => state,
        }
    }

    /// `None` for a key that is gone for certain.
    pub(super) fn verdict(&self) -> Option<KeyVerdict> {
        match (self.state.key_value(), self.doubt) {
            (Some(_), None) => Some(KeyVerdict::Sure),
            (Some(_), Some(doubt)) => Some(KeyVerdict::Doubtful(doubt)),
            (None, Some(_)) if matches!(self.state, KeyState::Deleted) => {
                Some(KeyVerdict::LikelyDeleted)
            }
            (None, doubt) => doubt.map(|_| KeyVerdict::Lost),
        }
    }

    fn judge(&mut self, compare: &Compare<'_>) -> Guess {
        let expected = match compare.target {
            Target::ModRevision(revision) if compare.result == Compare::EQUAL => revision,
            _ => 0,
        };
        // A client expects the revision that it has read, so the first who expects a newer one is mostly right.
        let is_newer = expected > self.expected_revision;
        self.expected_revision = self.expected_revision.max(expected);
        let by_state =
            |kv| Guess { is_likely: holds_for(compare, kv), is_certain: self.doubt.is_none() };
        let unknown = Guess { is_likely: expected == 0 || is_newer, is_certain: false };
        match (self.state, compare.target) {
            (KeyState::Stored(change), _) if expected <= change.revision() => {
                by_state(Some(change.kv))
            }
            (KeyState::Deleted, _) if self.doubt.is_none() || expected == 0 => by_state(None),
            (
                KeyState::Logged(kv),
                Target::Value(_)
                | Target::Lease(_)
                | Target::Version(0)
                | Target::CreateRevision(0)
                | Target::ModRevision(0),
            ) => by_state(Some(KeyValue { version: 1, create_revision: 1, mod_revision: 1, ..kv })),
            _ => unknown,
        }
    }

    /// Takes in a put or a deletion of this key.
    fn take_write(&mut self, op: &Op<'a>, done: Guess) {
        if done.is_certain && !done.is_likely {
            return;
        }
        if let Some(found) = self.found.filter(|found| self.makers == 1 && is_maker(op, found)) {
            (self.state, self.doubt) = (KeyState::of(found.change), None);
            return;
        }
        let (after, is_known) = match (op, self.state.key_value()) {
            (Op::Put(put), _) if !put.ignore_value && !put.ignore_lease => {
                (KeyState::Logged(put.applied_to(KeyValue::default())), true)
            }
            (Op::Put(put), Some(before)) => {
                (KeyState::Logged(put.applied_to(before)), self.doubt.is_none())
            }
            (Op::Put(_), None) => (self.state, false),
            _ if matches!(self.state, KeyState::Deleted) && !done.is_certain => return,
            _ => (KeyState::Deleted, true),
        };
        if done.is_likely {
            self.state = after;
        }
        self.doubt = (!done.is_certain || !is_known).then_some(Doubt::UnknownOutcome);
    }
}

/// Whether the operation can have made the record, and would vouch for its value. A tombstone tells too little for that.
fn is_maker(op: &Op<'_>, found: &FoundRecord<'_>) -> bool {
    matches!(op, Op::Put(put) if !put.ignore_value) && op.may_have_made(&found.change)
}

impl Guess {
    fn and(self, other: Self) -> Self {
        let rules_out = |guess: Self| guess.is_certain && !guess.is_likely;
        Self {
            is_likely: self.is_likely && other.is_likely,
            is_certain: self.is_certain && other.is_certain || rules_out(self) || rules_out(other),
        }
    }
}

impl<'a> LogReading<'a> {
    /// `leases` are those of the database. `is_complete` says whether the entries reach the last that the member had.
    pub(super) fn read(
        pages: &PageFindings<'a>,
        entries: &Entries<'a>,
        leases: BTreeSet<i64>,
        is_complete: bool,
    ) -> Self {
        let traces = pages
            .records
            .iter()
            .map(|(key, found)| (*key, KeyTrace { found: Some(*found), ..KeyTrace::default() }));
        let leases = leases.into_iter().chain([0]).map(|id| (id, true)).collect();
        let mut reading = Self {
            keys: traces.collect(),
            lost_revisions: Vec::new(),
            leases,
            attached: HashMap::new(),
        };
        let is_unrestricted = reading.find_makers(entries) && is_unrestricted(pages);
        let logged = reading.find_logged_revisions();
        reading.begin_with_records(
            pages,
            entries,
            logged.as_ref().map_or(i64::MAX, |logged| *logged.start()),
        );
        for entry in entries.iter() {
            match Request::of(&entry) {
                Ok(Request::Write(op)) => reading.take_request(&op, is_unrestricted),
                Ok(Request::LeaseGrant(grant)) => _ = reading.leases.insert(grant.id, true),
                Ok(Request::LeaseRevoke(revoke)) => reading.revoke_lease(revoke.id),
                _ => {}
            }
        }
        let last_logged = logged.map_or(0, |logged| *logged.end());
        let is_behind_root = pages.meta.consistent_index > entries.last_index();
        if !is_complete || is_behind_root || reading.has_unlogged_put(last_logged) {
            reading.end_with_records(last_logged);
        }
        reading
    }

    /// Counts what can have made each record. Says whether the log is free of alarms, permissions and unknown requests, which
    /// make etcd refuse writes.
    fn find_makers(&mut self, entries: &Entries<'a>) -> bool {
        let mut is_unrestricted = true;
        for entry in entries.iter() {
            match Request::of(&entry) {
                Ok(Request::Alarm(alarm)) => is_unrestricted &= !alarm.changes(),
                Ok(Request::Auth(_)) | Err(_) => is_unrestricted = false,
                Ok(Request::LeaseGrant(grant)) => _ = self.leases.remove(&grant.id),
                Ok(request) => request.visit_operations(&mut |op| {
                    if let Op::Put(put) = op
                        && let Some(trace) = self.keys.get_mut(put.key)
                    {
                        trace.makers +=
                            usize::from(trace.found.is_some_and(|found| is_maker(op, &found)));
                    }
                }),
            }
        }
        is_unrestricted
    }

    /// The revisions that the log is seen to have made. The two oldest matches are not believed: a request may repeat an old value.
    fn find_logged_revisions(&self) -> Option<RangeInclusive<i64>> {
        let matched = self.keys.values().filter(|trace| trace.makers == 1);
        let revisions: BTreeSet<i64> =
            matched.filter_map(|trace| Some(trace.found?.change.revision())).collect();
        Some(*revisions.iter().nth(2)?..=*revisions.last()?)
    }

    /// Gives each key the state that it had before the log, as far as its record tells.
    fn begin_with_records(
        &mut self,
        pages: &PageFindings<'a>,
        entries: &Entries<'_>,
        first_logged: i64,
    ) {
        let before_log = pages.gaps.iter().filter(|gap| *gap.start() < first_logged);
        self.lost_revisions =
            before_log.map(|gap| *gap.start()..=first_logged.min(*gap.end())).collect();
        let last_lost = self.lost_revisions.last().map_or(0, |lost| *lost.end());
        let compacted = pages.meta.compact_revision().unwrap_or(0);
        let finished = pages.meta.finished_compact.map_or(0, |revision| revision.main);
        let is_compaction_settled = is_compaction_settled(entries, first_logged);
        for trace in self.keys.values_mut() {
            let Some(FoundRecord { change, is_in_tree, is_whole }) = trace.found else { continue };
            let revision = change.revision();
            let may_be_compacted = !is_in_tree && revision <= compacted && !change.id.tombstone;
            // What has outlived a compaction was the newest record of its key up to there.
            let newest_until = if is_in_tree { revision.max(finished) } else { revision };
            let outdated = (newest_until < last_lost
                || revision <= compacted && !is_compaction_settled)
                .then_some(Doubt::MayBeOutdated);
            (trace.state, trace.doubt) = if may_be_compacted {
                (KeyState::of(change), Some(Doubt::MayBeDeleted))
            } else if change.id.tombstone {
                // The log may have made it, so that it says nothing of the time before.
                (KeyState::Unknown, outdated)
            } else if trace.makers > 0 || revision >= first_logged {
                (KeyState::of(change), Some(Doubt::UnknownOutcome))
            } else {
                (KeyState::of(change), outdated.or((!is_whole).then_some(Doubt::MayBeMixed)))
            };
            self.attached.entry(change.kv.lease).or_default().push(change.kv.key);
        }
    }

    /// Whether a page has a put that came after all that the log is seen to have made.
    fn has_unlogged_put(&self, last_logged: i64) -> bool {
        let mut unlogged =
            self.keys.values().filter(|trace| trace.makers == 0).filter_map(|trace| trace.found);
        last_logged > 0
            && unlogged.any(|found| {
                found.is_whole
                    && !found.change.id.tombstone
                    && found.change.revision() > last_logged
            })
    }

    /// Where the end of the log is lost, records may be newer than all of it, and nothing is known to be the newest.
    fn end_with_records(&mut self, last_logged: i64) {
        if self.lost_revisions.last().is_none_or(|lost| *lost.end() < i64::MAX) {
            self.lost_revisions.push(last_logged..=i64::MAX);
        }
        for trace in self.keys.values_mut() {
            if let Some(found) =
                trace.found.filter(|found| last_logged > 0 && found.change.revision() > last_logged)
            {
                (trace.state, trace.doubt) = (KeyState::of(found.change), None);
            }
            if trace.state.key_value().is_some() {
                trace.doubt.get_or_insert(Doubt::MayBeOutdated);
            }
        }
    }

    fn take_request(&mut self, request: &Op<'a>, is_unrestricted: bool) {
        // All conditions are judged before anything is written, as etcd does it.
        let mut steps = Vec::new();
        self.guess_steps(request, Guess { is_likely: true, is_certain: true }, &mut steps);
        // One operation that is not valid makes etcd refuse all of them.
        let mut valid = Guess { is_likely: true, is_certain: is_unrestricted };
        for (op, taken) in steps.iter().filter(|(_, taken)| taken.is_likely || !taken.is_certain) {
            match op {
                Op::Put(put) => {
                    let lease = self.leases.get(&put.lease);
                    valid.is_likely &= !taken.is_likely || lease != Some(&false);
                    let needs_key = (put.ignore_value || put.ignore_lease) && steps.len() > 1;
                    valid.is_certain &=
                        !needs_key && (lease == Some(&true) || lease.is_some() && taken.is_certain);
                }
                Op::Range { revision, .. } => valid.is_certain &= *revision == 0,
                Op::Delete { .. } | Op::Txn(_) => {}
            }
        }
        for (op, taken) in steps {
            match op {
                Op::Put(put) => {
                    self.keys.entry(put.key).or_default().take_write(op, taken.and(valid));
                    if put.lease != 0 {
                        self.attached.entry(put.lease).or_default().push(put.key);
                    }
                }
                Op::Delete { range, .. } => {
                    let Some(bounds) = range.bounds() else { continue };
                    self.keys
                        .range_mut::<[u8], _>(bounds)
                        .for_each(|(_, trace)| trace.take_write(op, taken.and(valid)));
                }
                Op::Range { .. } | Op::Txn(_) => {}
            }
        }
    }

    fn guess_steps<'t>(
        &mut self,
        op: &'t Op<'a>,
        taken: Guess,
        steps: &mut Vec<(&'t Op<'a>, Guess)>,
    ) {
        let Op::Txn(txn) = op else { return steps.push((op, taken)) };
        let mut holds = Guess { is_likely: true, is_certain: true };
        for compare in &txn.compares {
            holds = holds.and(match compare.range {
                KeyRange::Single(key) => self.keys.entry(key).or_default().judge(compare),
                _ => Guess { is_likely: true, is_certain: false },
            });
        }
        let fails = Guess { is_likely: !holds.is_likely, ..holds };
        txn.success.iter().for_each(|op| self.guess_steps(op, taken.and(holds), steps));
        txn.failure.iter().for_each(|op| self.guess_steps(op, taken.and(fails), steps));
    }

    fn revoke_lease(&mut self, lease: i64) {
        if lease == 0 {
            return;
        }
        self.leases.insert(lease, false);
        for key in self.attached.remove(&lease).unwrap_or_default() {
            let trace = self.keys.entry(key).or_default();
            if trace.state.key_value().is_some_and(|kv| kv.lease == lease) {
                trace.state = KeyState::Deleted;
            }
        }
    }
}

/// Whether the database is known to have neither authentication nor an alarm.
fn is_unrestricted(pages: &PageFindings<'_>) -> bool {
    pages.root.is_some_and(|root| {
        let alarms = root.bucket(bucket::ALARM).ok().and_then(|rows| Alarms::read(rows).ok());
        AuthStore::read(&root).is_ok_and(|auth| !auth.is_enabled)
            && alarms.is_some_and(|alarms| alarms.gate() == Gate::Open)
    })
}

/// Whether all that was replaced before the log begins was compacted long ago, or not lately. A compaction rewrites old leaves,
/// and one that did not reach the disk may stand in the tree with the records that it should have lost.
fn is_compaction_settled(entries: &Entries<'_>, first_logged: i64) -> bool {
    let (mut is_early, mut is_late, first_quarter) = (false, false, entries.len() / 4);
    for (place, entry) in entries.iter().enumerate() {
        if let Ok(Request::Compaction(compaction)) = Request::of(&entry) {
            is_early |= place < first_quarter && compaction.revision >= first_logged;
            is_late |= place >= first_quarter;
        }
    }
    is_early || !is_late
}
