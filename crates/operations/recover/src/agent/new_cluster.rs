//! Recognises a serving cluster that started with an empty data directory, and is behind the data
//! that it had. A recovery may replace it, although it is healthy.

use super::AgentAnswer;
use crate::plan::ChosenBackup;
use etcd_schema::MemberId;
use repository::lineage::Observation;
use source::DataLineage;
use std::collections::BTreeSet;
use units::Revision;

/// Data that a cluster is compared with.
struct ComparedData {
    name: String,
    /// The id of the member that serves these data, if one does.
    member_id: Option<MemberId>,
    contents: DataLineage,
    is_of_these_hosts: bool,
}

impl AgentAnswer {
    /// Marks members as not healthy whose cluster began anew in an empty directory. They are recognised by comparing them with each
    /// other, with data on the disks of the others, and with the backup. Returns a line for each of them.
    pub fn disown_new_clusters(
        answers: &mut [(String, Self)],
        backup: Option<&ChosenBackup>,
    ) -> Vec<String> {
        let known: Vec<_> =
            answers.iter().map(|(label, answer)| answer.as_compared_data(label)).collect();
        let stored = backup.map(compared_backup);
        let mut remarks = Vec::new();
        for (number, (label, answer)) in answers.iter_mut().enumerate() {
            let is_accepted = backup.is_some_and(|backup| answer.is_accepted(backup));
            if !answer.healthy || !answer.has_whole_history() || is_accepted {
                continue;
            }
            let others = known.iter().enumerate().filter(|(other, _)| *other != number);
            let others = others.filter_map(|(_, other)| other.as_ref());
            // Members of one cluster may differ a little, as one of them was asked first.
            let strangers = others.filter(|other| !answer.knows_members_of(other));
            let mut all = strangers.chain(&stored);
            let is_more = |other: &&ComparedData| {
                answer.is_behind(other) && answer.is_empty_or_same_cluster(other)
            };
            let Some(other) = all.find(is_more) else { continue };
            let why = answer.describe_new_cluster(other);
            remarks.push(format!("{label}: etcd is serving, but {why}"));
            answer.healthy = false;
            answer.error = Some(why);
            // The revision of an empty cluster does not tell what clients of the old one have seen.
            (answer.revision, answer.raft_index) = (Revision::UNSET, 0);
        }
        remarks
    }

    /// Whether [`Self::disown_new_clusters`] has marked the member. Every other member that answers has a revision.
    pub fn is_disowned(&self) -> bool {
        self.member_id != MemberId::default() && self.revision == Revision::UNSET
    }

    /// Explains why the cluster may not be the one of the backup, so that a person must decide.
    pub fn doubt_same_cluster(&self, backup: &ChosenBackup) -> Option<String> {
        let backup = compared_backup(backup);
        let is_doubtful = self.healthy && self.has_whole_history() && self.is_behind(&backup);
        is_doubtful.then(|| self.describe_new_cluster(&backup))
    }

    /// Whether the log has every write since revision 1, so that the cluster was not restored from a snapshot.
    fn has_whole_history(&self) -> bool {
        self.revision.to_unsigned() <= self.raft_index && !restore::is_raised_index(self.raft_index)
    }

    /// Whether the repository shows that the cluster's own data is wanted: a user has confirmed it
    /// since the backup, or it continues a backup that follows no loss.
    fn is_accepted(&self, backup: &ChosenBackup) -> bool {
        let is_continued = backup.name.is_some()
            && !backup.has_open_loss
            && backup.members == self.member_ids()
            && !self.is_behind(&compared_backup(backup));
        self.revision > Revision::FIRST && (backup.is_given_up || is_continued)
    }

    fn is_behind(&self, other: &ComparedData) -> bool {
        let revision = other.contents.revision.unwrap_or_default();
        let stored = Observation { revision, ..Observation::default() };
        !backup::is_continued_by(stored, self.revision, &self.cluster_id.to_string())
    }

    /// Whether nothing is lost if the other data replace these: they are empty, or both belong to the same cluster.
    fn is_empty_or_same_cluster(&self, other: &ComparedData) -> bool {
        other.is_of_these_hosts
            || self.revision <= Revision::FIRST
            || !self.member_ids().is_disjoint(&other.contents.members)
    }

    fn describe_new_cluster(&self, other: &ComparedData) -> String {
        let (ours, theirs) = (self.revision, other.contents.revision.unwrap_or_default());
        let name = &other.name;
        format!(
            "it was reinitialised with an empty data directory or an older disk: it is at revision {ours}, while {name} is at {theirs}"
        )
    }

    fn knows_members_of(&self, other: &ComparedData) -> bool {
        match other.member_id {
            Some(id) => self.member_ids().contains(&id),
            None => self.member_ids() == other.contents.members,
        }
    }

    pub(crate) fn member_ids(&self) -> BTreeSet<MemberId> {
        self.members.iter().map(|(id, ..)| *id).collect()
    }

    /// What other members are compared with: the data that this member serves, or else those on its disk.
    fn as_compared_data(&self, label: &str) -> Option<ComparedData> {
        let (name, contents) = match &self.held {
            _ if self.healthy => {
                let revision = Some(self.revision);
                (label.to_owned(), DataLineage { revision, members: self.member_ids() })
            }
            Some(held) => (format!("the data on {label}'s disk"), held.lineage()),
            None => return None,
        };
        let member_id = self.healthy.then_some(self.member_id);
        Some(ComparedData { name, member_id, contents, is_of_these_hosts: false })
    }
}

fn compared_backup(backup: &ChosenBackup) -> ComparedData {
    ComparedData {
        name: "the backup".to_owned(),
        member_id: None,
        contents: DataLineage { members: backup.members.clone(), ..backup.lineage() },
        is_of_these_hosts: backup.is_of_these_hosts,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rescue::DataDirContents;

    fn serving(revision: i64, raft_index: u64, members: &[u64]) -> AgentAnswer {
        let members = members.iter().map(|id| (MemberId(*id), format!("m{id}"), false)).collect();
        AgentAnswer {
            healthy: true,
            member_id: MemberId(1),
            revision: Revision(revision),
            raft_index,
            members,
            ..AgentAnswer::default()
        }
    }

    fn backup(revision: i64, members: &[u64]) -> ChosenBackup {
        let members = members.iter().copied().map(MemberId).collect();
        ChosenBackup { revision: Some(Revision(revision)), members, ..ChosenBackup::default() }
    }

    /// Which of these members are still considered healthy.
    fn healthy(answers: &[AgentAnswer], backup: Option<&ChosenBackup>) -> Vec<bool> {
        let mut answers: Vec<_> =
            answers.iter().enumerate().map(|(n, a)| (format!("m{}", n + 1), a.clone())).collect();
        let remarks = AgentAnswer::disown_new_clusters(&mut answers, backup);
        let healthy: Vec<_> = answers.iter().map(|(_, answer)| answer.healthy).collect();
        assert_eq!(remarks.len(), healthy.iter().filter(|healthy| !**healthy).count());
        healthy
    }

    #[test]
    fn a_cluster_is_new_if_its_whole_log_is_less_than_its_own_backup() {
        let backup = backup(600, &[1, 2, 3]);
        for (answer, is_healthy) in [
            (serving(1, 4, &[1]), false),
            (serving(212, 240, &[1]), false),
            (serving(1, 4, &[9]), false),
            (serving(212, 240, &[9]), true),
            (serving(601, 700, &[1, 2, 3]), true),
            (serving(600, 700, &[1, 2, 3]), true),
            (serving(400, 30, &[1]), true),
        ] {
            assert_eq!(
                healthy(std::slice::from_ref(&answer), Some(&backup)),
                [is_healthy],
                "{answer:?}"
            );
            assert_eq!(healthy(&[answer], None), [true]);
        }
        let (old, busy) = (self::backup(9_000_000, &[1]), [serving(20_000, 30_000, &[1])]);
        assert_eq!(healthy(&busy, Some(&old)), [false], "the number of writes does not decide");
        assert_eq!(healthy(&busy, Some(&ChosenBackup { is_given_up: true, ..old })), [true]);
    }

    #[test]
    fn a_member_that_began_anew_beside_the_others_is_a_lost_one() {
        let (anew, lives) = (serving(5, 9, &[1]), serving(800, 900, &[1, 2, 3]));
        let lives = AgentAnswer { member_id: MemberId(2), ..lives };
        // This member was asked a moment earlier, and does not know of the member that was just added.
        let behind = AgentAnswer { member_id: MemberId(3), ..serving(790, 890, &[1, 2, 3]) };
        let lives = AgentAnswer {
            members: [lives.members, vec![(MemberId(4), String::new(), true)]].concat(),
            ..lives
        };
        assert_eq!(healthy(&[anew.clone(), lives, behind], None), [false, true, true]);
        let held = DataDirContents {
            revision: Some(Revision(800)),
            members: [1, 2, 3].map(MemberId).into(),
            ..DataDirContents::default()
        };
        let dead = AgentAnswer { held: Some(held), ..AgentAnswer::default() };
        let mut answers = [("m1".to_owned(), anew), ("m2".to_owned(), dead)];
        assert_eq!(
            AgentAnswer::disown_new_clusters(&mut answers, None),
            [
                "m1: etcd is serving, but it was reinitialised with an empty data directory or an older disk: it is at revision 5, while the data on m2's disk is at 800"
            ]
        );
    }

    #[test]
    fn old_disk_does_not_disown_a_cluster_that_continues_its_backups() {
        let held = DataDirContents {
            revision: Some(Revision(800)),
            members: [1, 2].map(MemberId).into(),
            ..DataDirContents::default()
        };
        for has_open_loss in [false, true] {
            let dead = AgentAnswer { held: Some(held.clone()), ..AgentAnswer::default() };
            let mut answers = [("m1".to_owned(), serving(30, 40, &[1])), ("m2".to_owned(), dead)];
            let name = Some("20-20261122T160000Z".to_owned());
            let backup = ChosenBackup { name, has_open_loss, ..backup(20, &[1]) };
            AgentAnswer::disown_new_clusters(&mut answers, Some(&backup));
            assert_eq!(answers[0].1.healthy, !has_open_loss);
        }
    }

    #[test]
    fn what_may_be_another_cluster_is_only_doubted() {
        let backup = backup(600, &[1]);
        let doubted = serving(20, 30, &[9]).doubt_same_cluster(&backup).unwrap();
        assert_eq!(
            doubted,
            "it was reinitialised with an empty data directory or an older disk: it is at revision 20, while the backup is at 600"
        );
        assert_eq!(serving(400, 30, &[1]).doubt_same_cluster(&backup), None);
        assert_eq!(serving(700, 800, &[9]).doubt_same_cluster(&backup), None);
    }
}
