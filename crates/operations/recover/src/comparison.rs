//! Compares the backup with the data that members have left: what each has, what is lost with it, and which one to prefer.
//!
//! Revisions are compared if they belong to one cluster ([`LineageRelation`]), and times if both are known. The date of a snapshot file
//! is not used, as a copy has a date of its own.

use crate::{
    choice::have_forked,
    plan::{ChosenBackup, RecoveryPlan},
    rescue::{RescueSource, SurvivingData, most_recent_data},
    text::count_revisions,
};
use Weight::{Better, Check, Detail, Reason};
use jiff::{SignedDuration, Timestamp};
use recovered::{ServedLast, compare_across_recovery, doubt_ranking};
use requested::{advise_on_point, describe_member_point};
use source::{DataLineage, LineageRelation};
use std::{
    fmt::Write as _,
    iter::{repeat, repeat_n},
};
use units::Revision;

mod newer;
mod recovered;
mod requested;

pub use newer::Newer;
pub(crate) use newer::find_newer;

/// Smaller differences between the times of two machines mean nothing, as clocks differ and files have times in whole seconds.
const CLOCKS: SignedDuration = SignedDuration::from_secs(5);
const BACKUP: &str = "the backup";

/// How much a line of advice matters for the choice of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// Another choice loses less.
    Better,
    /// Another choice may lose less.
    Check,
    /// It explains a choice that the user has not made.
    Reason,
    /// It supports the plan.
    Detail,
}

/// The backup or the data of a member, as one row of the comparison.
struct ComparedSource<'a> {
    name: &'a str,
    contents: DataLineage,
}

/// Compares the backup with the data that are left on the hosts, and recommends one of them. Returns an empty text if no data are
/// left.
pub(crate) fn render_comparison(plan: &RecoveryPlan, now: Timestamp) -> String {
    if plan.survivors.is_empty() {
        return String::new();
    }
    let backup = find_backup(plan);
    let best = most_recent_data(&plan.survivors);
    let of_backup =
        backup.map(|backup| ComparedSource { name: BACKUP, contents: backup.lineage() });
    let of_best = best
        .map(|best| ComparedSource { name: best.label.as_str(), contents: best.held.lineage() });
    let newest = of_best.iter().chain(&of_backup).max_by_key(|side| side.contents.revision);
    let title = ["", "revision", "last change", "age", "data loss"];
    let mut rows = vec![title.map(str::to_owned)];
    if let (Some(backup), Some(side)) = (backup, &of_backup) {
        let history = if backup.replay.is_some() { " with history" } else { "" };
        let name = format!("{} the backup{history}", choice_mark(plan.rescue.is_none()));
        let lost =
            describe_lost_writes(side, newest).unwrap_or_else(|| "all later writes".to_owned());
        let mut row = table_row(name, backup.revision, backup.taken, now, lost);
        if let (None, Some(dated)) = (backup.taken, backup.dated) {
            row[2] = format!("file dated {dated:.0}");
        }
        rows.push(row);
    }
    for survivor in &plan.survivors {
        let held = &survivor.held;
        let chosen = plan.rescue.as_ref().is_some_and(|rescue| rescue.member == survivor.label);
        let point = plan.rescue.as_ref().and_then(|rescue| rescue.at.as_ref());
        if let Some(point) = point.filter(|_| chosen) {
            let name = format!("* {}'s data at {point}", survivor.label);
            rows.push(table_row(name, None, None, now, "all later writes".to_owned()));
        }
        let chosen = chosen && point.is_none();
        let runs = if survivor.etcd_runs { ", etcd runs" } else { "" };
        let name = format!("{} {}'s data{runs}", choice_mark(chosen), survivor.label);
        let side = ComparedSource { name: &survivor.label, contents: held.lineage() };
        let lost = match held.trouble {
            Some(_) => "unusable as is".to_owned(),
            None => describe_lost_writes(&side, newest)
                .unwrap_or_else(|| "writes that only other members had".to_owned()),
        };
        let mut row = table_row(name, held.revision, held.written, now, lost);
        row[1] += if held.counted_only { "+" } else { "" };
        rows.push(row);
    }
    let mut text = "\nWhat there is to restore from (*: used by this plan)\n\n".to_owned();
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths = [0, 1, 2, 3].map(|column| width(column).unwrap_or(0));
    for row in &rows {
        let cells = row.iter().zip(widths.into_iter().chain([0]));
        let line: String = cells.map(|(cell, width)| format!("  {cell:<width$}")).collect();
        let _ = writeln!(text, "{}", line.trim_end());
    }
    for (_, line) in advice_lines(plan) {
        let _ = writeln!(text, "\n  {line}");
    }
    text
}

fn find_backup(plan: &RecoveryPlan) -> Option<&ChosenBackup> {
    if plan.rescue.is_some() { plan.other_backup.as_ref() } else { Some(&plan.backup) }
}

fn choice_mark(chosen: bool) -> char {
    if chosen { '*' } else { ' ' }
}

fn table_row(
    name: String,
    revision: Option<Revision>,
    written: Option<Timestamp>,
    now: Timestamp,
    lost: String,
) -> [String; 5] {
    let unknown = || "not known".to_owned();
    [
        name,
        revision.map_or_else(unknown, |revision| revision.to_string()),
        written.map_or_else(unknown, |written| format!("{written:.0}")),
        written.map_or_else(unknown, |written| units::age(written.min(now), now)),
        lost,
    ]
}

/// Says what the newest data have beyond these, or why that is unknown. Returns nothing if they have nothing more.
fn describe_lost_writes(
    side: &ComparedSource<'_>,
    newest: Option<&ComparedSource<'_>>,
) -> Option<String> {
    let newest = newest.filter(|newest| newest.name != side.name)?;
    let more = newest.contents.revision?.writes_since(side.contents.revision?);
    let (of, with_backup) = (newest.name, side.name == BACKUP || newest.name == BACKUP);
    match side.contents.relation_to(&newest.contents) {
        LineageRelation::Recovered => {
            Some(format!("amount not known: {of} is from after a recovery"))
        }
        LineageRelation::OtherCluster => {
            Some(format!("not known: not from the same cluster as {of}"))
        }
        // All hosts in the cluster's file belong to one cluster, but a backup may come from anywhere.
        LineageRelation::Unknown if with_backup => Some("not known".to_owned()),
        LineageRelation::Unknown | LineageRelation::SameCluster => {
            (more > 0).then(|| format!("{} that {of} has", count_revisions(more)))
        }
    }
}

/// Lists what an operator must know to choose.
pub(crate) fn advice_lines(plan: &RecoveryPlan) -> Vec<(Weight, String)> {
    let (backup, best) = (find_backup(plan), most_recent_data(&plan.survivors));
    let mut lines = Vec::new();
    for survivor in plan.survivors.iter().filter(|survivor| !survivor.is_usable()) {
        let trouble = survivor.held.trouble.as_deref().unwrap_or_default();
        let is_chosen = plan.rescue.as_ref().is_some_and(|it| it.member == survivor.label);
        let weight = if is_chosen { Check } else { Detail };
        lines.push((weight, format!("{}'s data: {trouble}", survivor.label)));
    }
    let member_point =
        plan.rescue.as_ref().and_then(|rescue| describe_member_point(plan, &rescue.member));
    let wants_latest = plan.requested_point().is_none() && member_point.is_none();
    if wants_latest && best.is_some_and(|best| has_intact_majority(plan, best)) {
        let text = "A majority of the members still have their data. If you can start them, do that instead: no data is lost.";
        lines.push((Better, text.to_owned()));
    }
    let has_only_damage = wants_latest && plan.rescue.is_none() && best.is_none();
    for data in plan.survivors.iter().filter(|data| has_only_damage && data.held.damaged) {
        // A recovery that compares the sources has already tried an exact rebuild.
        let salvage = if plan.wants_latest() { " --salvage" } else { "" };
        lines.push((Check, format!(
            "{0}'s data is damaged, but may have later writes; to try to keep them, add --from-member {0}{salvage}",
            data.label
        )));
    }
    for survivor in plan.survivors.iter().filter(|survivor| survivor.held.counted_only) {
        let (label, entries) = (&survivor.label, survivor.held.log.map_or(0, |log| log.entries));
        lines.push((Detail, format!(
            "{label}'s revision is that of its database; its WAL has {entries} more entries to apply."
        )));
    }
    if let Some(line) = member_point {
        lines.push((Check, line));
        return lines;
    }
    let Some(best) = best else { return lines };
    match (&plan.rescue, plan.requested_point()) {
        (None, Some(at)) => {
            let weight = if plan.backup.is_before_point { Check } else { Detail };
            lines.push((weight, advise_on_point(plan, at, best)));
        }
        (None, None) => lines.push(recommend_source(plan, best)),
        (Some(rescue), _) if rescue.is_chosen => {
            lines.push(explain_choice(&rescue.member, backup));
            return lines;
        }
        (Some(rescue), _) => lines.extend(describe_chosen_member(plan, rescue, best, backup)),
    }
    lines.extend(doubt_ranking(plan, best).filter(|_| wants_latest).map(|line| (Check, line)));
    lines
}

/// Says why the member's data is restored, although the user has not named it.
fn explain_choice(label: &str, backup: Option<&ChosenBackup>) -> (Weight, String) {
    match backup.and_then(|backup| backup.revision.zip(backup.to_fixed_point())) {
        Some((revision, point)) => (
            Reason,
            format!(
                "{label}'s data is later than the backups, which reach revision {revision}; to restore those instead, pass --at {point}"
            ),
        ),
        None => (
            Check,
            format!(
                "{label}'s data was compared with no backup; to compare it, pass --backup REPO"
            ),
        ),
    }
}

/// Whether the cluster of `best` has enough members for a quorum, and all writes of the backup.
fn has_intact_majority(plan: &RecoveryPlan, best: &SurvivingData) -> bool {
    let lineage = best.held.lineage();
    let peers = plan.survivors.iter().filter(|it| {
        it.is_usable()
            && !it.held.damaged
            && it.held.lineage().relation_to(&lineage) == LineageRelation::SameCluster
    });
    // The old cluster may have had members that the plan omits.
    peers.count() >= plan.quorum().max(best.held.members.len() / 2 + 1)
        && best.held.revision > Some(Revision::FIRST)
        && !best.held.lacks_stored_write
        && !plan.survivors.iter().any(|other| have_forked(&best.held, &other.held))
        && find_backup(plan).is_none_or(|backup| {
            !backup.precedes_loss
                && best.held.greatest_revision() >= backup.revision
                && lineage.relation_to(&backup.lineage()) != LineageRelation::OtherCluster
        })
}

/// Recommends the backup or the data of a member, where the backup is planned.
fn recommend_source(plan: &RecoveryPlan, best: &SurvivingData) -> (Weight, String) {
    let (label, backup) = (&best.label, &plan.backup);
    let flag = format!("to use {label}'s data instead of the backup: --from-member {label}");
    if backup.precedes_loss || best.held.greatest_revision() == Some(Revision::FIRST) {
        let text = "Recommended: the backup, which is from before etcd lost its data";
        return (Detail, text.to_owned());
    }
    let (Some(held), Some(of_backup)) = (best.held.greatest_revision(), backup.revision) else {
        return (Check, compare_times(best, backup, &flag));
    };
    match best.held.lineage().relation_to(&backup.lineage()) {
        LineageRelation::SameCluster if held > of_backup => {
            let by = if best.held.counted_only { "up to " } else { "" };
            let more = count_revisions(held.writes_since(of_backup));
            (
                Better,
                format!("{label} has {by}{more} more; to keep them, add --from-member {label}"),
            )
        }
        LineageRelation::SameCluster => {
            (Detail, format!("Recommended: the backup; {label}'s data is not newer"))
        }
        LineageRelation::Recovered => match compare_across_recovery(plan, best, backup) {
            (ServedLast::Backup, text) => (Detail, text),
            (ServedLast::Member, text) => (Better, format!("{text}; {flag}")),
            (ServedLast::Unknown, text) => {
                (Check, format!("{text}. To restore {label}'s data: --from-member {label}"))
            }
        },
        LineageRelation::OtherCluster => (Check, format!("{}; {flag}", describe_strangers(label))),
        LineageRelation::Unknown => {
            (Check, format!("{}; {flag}", describe_unknown_relation(label)))
        }
    }
}

/// Compares the times of both, as their revisions are not known.
fn compare_times(best: &SurvivingData, backup: &ChosenBackup, flag: &str) -> String {
    let label = &best.label;
    if best.held.revision.is_some() {
        return format!("The backup's revision is not known; {flag}");
    }
    let order = match (best.held.written, backup.taken) {
        (Some(written), Some(taken)) => {
            let when = match written.duration_since(taken) {
                after if after > CLOCKS => "after",
                before if before < -CLOCKS => "before",
                _ => "at about the time",
            };
            format!("{label}'s data was written {when} the backup started.")
        }
        (_, None) => format!(
            "Whether {label}'s data is newer than the backup is not known: the date of a snapshot file may be that of a copy."
        ),
        (None, _) => format!("Whether {label}'s data is newer than the backup is not known."),
    };
    format!(
        "{order} To read its revision, pass --query-etcd (copies the lifeboat binary to the hosts); {flag}"
    )
}

fn describe_strangers(label: &str) -> String {
    format!(
        "Whether {label}'s data is newer than the backup is not known: they have no member in \
         common, so the backup is from another cluster, or this cluster was reinitialised"
    )
}

fn describe_unknown_relation(label: &str) -> String {
    format!(
        "Whether {label}'s data is newer than the backup is not known: they may be from \
         different clusters, whose revisions are not comparable"
    )
}

/// Says what speaks against the chosen member, and what happens to the last entries of its log.
fn describe_chosen_member(
    plan: &RecoveryPlan,
    rescue: &RescueSource,
    best: &SurvivingData,
    backup: Option<&ChosenBackup>,
) -> Vec<(Weight, String)> {
    let mut lines = Vec::new();
    let label = &rescue.member;
    let Some(chosen) = plan.survivors.iter().find(|survivor| survivor.label == *label) else {
        return Vec::new();
    };
    let backup = backup.filter(|backup| backup.revision.is_some());
    let kinship = backup.map(|backup| chosen.held.lineage().relation_to(&backup.lineage()));
    let is_older = backup.is_some_and(|backup| {
        chosen.held.greatest_revision().is_some()
            && backup.revision >= chosen.held.greatest_revision()
    });
    let selection = backup.map(ChosenBackup::describe_selection).unwrap_or_default();
    let instead = format!("To restore the backup, {selection}");
    let missing = backup
        .and_then(|backup| Some(backup.revision?.writes_since(chosen.held.greatest_revision()?)));
    match (kinship, missing) {
        (Some(LineageRelation::SameCluster), Some(missing @ 1..)) => {
            let missing = count_revisions(missing);
            lines.push(format!("Recommended: the backup, which has {missing} more. {instead}"));
        }
        (Some(LineageRelation::SameCluster), _) if is_older => {
            lines.push(format!("Recommended: the backup; {label}'s data is not newer. {instead}"));
        }
        (Some(LineageRelation::Recovered), _) => {
            let compared = backup.map(|backup| compare_across_recovery(plan, chosen, backup));
            if let Some((ServedLast::Backup | ServedLast::Unknown, text)) = compared {
                lines.push(format!("{text}. {instead}"));
            }
        }
        (Some(LineageRelation::OtherCluster), _) => {
            lines.push(format!("{}. {instead}", describe_strangers(label)));
        }
        (Some(LineageRelation::Unknown), _) => {
            lines.push(format!("{}. {instead}", describe_unknown_relation(label)));
        }
        _ => {}
    }
    if lines.is_empty() && best.compare_recency(chosen).is_gt() {
        lines.push(format!(
            "{}'s data seems more recent than {label}'s; without --from-member, the run compares them",
            best.label
        ));
    }
    let objections = lines.len();
    if lines.is_empty() {
        lines.push(format!("{label} has the most recent surviving data."));
    }
    match chosen.held.log {
        _ if rescue.db_only => lines.push(format!("{label}'s WAL is skipped (--db-only).")),
        Some(log) if log.beyond_commit == 1 => lines.push(format!(
            "The last entry of {label}'s WAL is past the recorded commit index. It is kept, \
             because it may have been acknowledged to a client.",
        )),
        Some(log) if log.beyond_commit > 0 => lines.push(format!(
            "The last {} entries of {label}'s WAL are past the recorded commit index. They are \
             kept, because they may have been acknowledged to clients.",
            log.beyond_commit
        )),
        Some(_) => {
            lines.push(format!("{label}'s WAL has no entries past the recorded commit index."));
        }
        None => {}
    }
    repeat_n(Check, objections).chain(repeat(Detail)).zip(lines).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::tests::example_plan, render_runbook, render_summary, rescue::tests::example_survivor,
    };
    use etcd_schema::MemberId;

    fn now() -> Timestamp {
        "2026-11-22T16:00:00Z".parse().unwrap()
    }

    #[track_caller]
    fn says(plan: &RecoveryPlan, parts: &[&str]) {
        let text = render_comparison(plan, now());
        for part in parts {
            assert!(text.contains(part), "{part:?} is not in\n{text}");
        }
    }

    #[test]
    fn both_ages_stand_side_by_side_and_the_newer_is_recommended() {
        let mut plan = example_plan();
        assert_eq!(render_comparison(&plan, now()), "");
        plan.survivors = vec![example_survivor("m2", 150, 3, 200)];
        plan.survivors[0].etcd_runs = true;
        assert_eq!(
            render_comparison(&plan, now()),
            "
What there is to restore from (*: used by this plan)

                          revision  last change           age  data loss
  * the backup            100       2026-11-22T15:00:00Z  60m  50 revisions that m2 has
    m2's data, etcd runs  150       2026-11-22T15:58:00Z  2m   writes that only other members had

  m2 has 50 revisions more; to keep them, add --from-member m2
"
        );
        plan.survivors[0].held.revision = Some(Revision(90));
        says(
            &plan,
            &[
                "10 revisions that the backup has",
                "Recommended: the backup; m2's data is not newer",
            ],
        );
    }

    #[test]
    fn a_majority_is_counted_in_the_old_cluster() {
        let mut plan = example_plan();
        plan.spec.hosts.truncate(1);
        plan.survivors = vec![example_survivor("m1", 150, 3, 200)];
        let advice = render_comparison(&plan, now());
        assert!(!advice.contains("A majority"), "{advice}");
    }

    #[test]
    fn a_plan_from_a_member_says_what_becomes_of_the_end_of_its_log() {
        let mut plan = example_plan();
        plan.survivors =
            vec![example_survivor("m2", 150, 3, 200), example_survivor("m3", 140, 3, 190)];
        plan.survivors[0].held.log.as_mut().unwrap().beyond_commit = 2;
        plan.other_backup = Some(plan.backup.clone());
        plan.rescue = Some(RescueSource {
            member: "m2".to_owned(),
            etcd_runs: true,
            ..RescueSource::default()
        });
        says(
            &plan,
            &[
                "* m2's data",
                "    the backup",
                "10 revisions that m2 has",
                "m2 has the most recent surviving data.",
                "The last 2 entries of m2's WAL are past the recorded commit index. They are kept",
                "A majority of the members still have their data.",
            ],
        );
        assert!(
            render_summary(&plan, now())
                .contains("lost      writes that had not yet reached m2 from other members")
        );
        let text = render_runbook(&plan, now());
        let steps = [
            "Lock the hosts for this run",
            "Stop etcd on m2",
            "Verify m2's data",
            "Fetch the snapshot of m2's data",
            "Verify the snapshot, and build",
            "Stage the new data next to the old data",
            "Downtime starts here",
        ];
        let places: Vec<_> = steps.iter().map(|step| text.find(step).expect(step)).collect();
        assert!(places.is_sorted(), "{places:?}\n{text}");
        plan.rescue.as_mut().unwrap().member = "m3".to_owned();
        says(
            &plan,
            &[
                "m2's data seems more recent than m3's; without --from-member, the run compares them",
            ],
        );
    }

    #[test]
    fn where_nobody_was_asked_only_ages_are_compared() {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", 150, 3, 200)];
        (plan.survivors[0].held.revision, plan.survivors[0].held.log) = (None, None);
        says(
            &plan,
            &["not known", "m2's data was written after the backup started", "--query-etcd"],
        );
    }

    #[test]
    fn seconds_between_two_clocks_say_nothing() {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", 150, 3, 200)];
        (plan.survivors[0].held.revision, plan.survivors[0].held.log) = (None, None);
        for (at, told) in [
            ("2026-11-22T15:00:00Z", "at about the time"),
            ("2026-11-22T14:59:58Z", "at about the time"),
            ("2026-11-22T14:59:50Z", "before"),
            ("2026-11-22T15:00:06Z", "after"),
        ] {
            plan.survivors[0].held.written = Some(at.parse().unwrap());
            says(&plan, &[&format!("m2's data was written {told} the backup started.")]);
        }
    }

    #[test]
    fn the_date_of_a_snapshot_file_is_shown_and_compared_with_nothing() {
        let mut plan = example_plan();
        plan.backup.dated = plan.backup.taken.take();
        plan.survivors = vec![example_survivor("m2", 150, 3, 200)];
        says(&plan, &["file dated 2026-11-22T15:00:00Z  not known  50 revisions that m2 has"]);
        let text = render_summary(&plan, now());
        assert!(text.contains("file date 2026-11-22T15:00:00Z (if the file is a copy"), "{text}");
        assert!(text.contains("lost      all writes since the backup: 50 revisions"), "{text}");
        (plan.survivors[0].held.revision, plan.survivors[0].held.log) = (None, None);
        says(
            &plan,
            &[
                "newer than the backup is not known: the date of a snapshot file may be that of a copy",
                "--query-etcd",
            ],
        );
    }

    #[test]
    fn revisions_of_two_clusters_are_not_compared() {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", 150, 3, 200)];
        plan.survivors[0].held.members = [MemberId(7)].into();
        says(&plan, &["not known: not from the same cluster as m2", "no member in common"]);
        plan.bump.members = [MemberId(7)].into();
        let text = render_summary(&plan, now());
        assert!(
            text.contains("m1 was seen at revision 150, but has no member in common"),
            "{text}"
        );
        plan.backup.members.clear();
        says(&plan, &["they may be from different clusters"]);
    }

    #[test]
    fn a_recovery_since_the_backup_is_not_taken_for_lost_revisions() {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", 1_000_000_103, 2, 30)];
        plan.survivors[0].held.members = [MemberId(7)].into();
        (plan.bump.last_seen, plan.bump.members) =
            (Some(Revision(1_000_000_103)), [MemberId(7)].into());
        let text = render_summary(&plan, now());
        for part in [
            "a recovery after the backup bumped the revision",
            "amount not known: m2 is from after a recovery",
            "Recommended: m2's data, which the cluster served last.",
        ] {
            assert!(text.contains(part), "{part:?} is not in\n{text}");
        }
        assert!(!text.contains("1000000003"), "{text}");
        plan.survivors[0].held.revision = Some(Revision(90));
        plan.backup.revision = Some(Revision(1_000_000_103));
        plan.backup.taken = Some(now());
        says(&plan, &["Recommended: the backup; m2's data predates a recovery"]);
    }

    #[test]
    fn entries_that_were_only_counted_are_told() {
        let mut plan = example_plan();
        plan.survivors = vec![example_survivor("m2", 100, 3, 200)];
        plan.survivors[0].held.counted_only = true;
        plan.survivors[0].held.log.as_mut().unwrap().entries = 12;
        says(&plan, &["100+", "its WAL has 12 more entries", "has up to 12 revisions"]);
    }
}
