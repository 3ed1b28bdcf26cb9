//! The cure of a member or a cluster that lacks usable data.

use super::choice::{Candidate, Verdict};
use crate::{
    cluster::list_unqueried,
    dry_run::Outcome,
    facts::{MemberFacts, Observations},
    finding::{Cause, Step, only_if},
    membership::list_former_peers,
};
use units::Revision;

/// What a new cluster does about the members that doctor has not seen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnseenMembers {
    AreOmitted,
    Join,
}

impl Observations {
    /// Gives the member usable data. `is_quorum_lost` if half of the voters are known to lack theirs.
    pub(crate) fn renew(
        &self,
        member: &MemberFacts,
        cause: Cause,
        is_quorum_lost: bool,
    ) -> Vec<Step> {
        let unseen = self.list_unseen();
        let has_quorum = self.has_quorum();
        if is_quorum_lost && self.count_voters() == 1 && unseen.is_empty() {
            let candidates = [self.list_repairs(member, true), self.list_sources(&[])];
            return self.choose(candidates.concat()).steps;
        }
        let mut repairs = self.list_repairs(member, false);
        // A repair keeps the member's identity, which the cluster would still reject.
        if matches!(cause, Cause::MemberRemoved | Cause::OtherCluster) {
            repairs.clear();
        }
        if has_quorum == Some(true) {
            // With quorum, the others have all writes, so only a simple repair is worth it.
            repairs.retain(|_| member.data.last_index().is_some());
            repairs.push(self.replacement(member));
            return self.choose(repairs).steps;
        }
        let repair = self.choose(repairs);
        match repair.verdict {
            Verdict::Checked => repair.steps,
            Verdict::Unchecked if repair.revision.is_some() => repair.steps,
            Verdict::Unchecked => {
                let otherwise = self.renew_without_repair(member, is_quorum_lost);
                [repair.steps, only_if("the repair fails", otherwise)].concat()
            }
            Verdict::Blocked | Verdict::Refused => {
                self.renew_without_repair(member, is_quorum_lost)
            }
        }
    }

    fn renew_without_repair(&self, member: &MemberFacts, is_quorum_lost: bool) -> Vec<Step> {
        let unseen = self.list_unseen();
        if is_quorum_lost && (unseen.is_empty() || self.count_voters() > 1) {
            return [self.examine_hosts_of(&unseen), self.rebuild()].concat();
        }
        let mut steps = self.replace_or_examine(member, &unseen);
        let may_be_alone = self.cluster_file.is_none() && self.listed_members().is_empty();
        if !steps.iter().any(Step::is_checked) && (may_be_alone || !unseen.is_empty()) {
            steps.extend(match unseen.is_empty() {
                true => only_if("no other member has its data", self.backup(&[]).steps),
                false => self.rebuild(),
            });
        }
        steps
    }

    /// Replaces a member whose peers doctor has not seen serving. Its dry run searches for them.
    pub(crate) fn replace_or_examine(&self, member: &MemberFacts, unseen: &[String]) -> Vec<Step> {
        let replacement = self.replacement(member);
        let may_serve = self.has_quorum() != Some(false) || self.count_voters() == 1;
        let tried = self.choose(Vec::from_iter(may_serve.then(|| replacement.clone())));
        if tried.verdict == Verdict::Checked {
            return tried.steps;
        }
        let later = only_if("the other members have quorum", replacement.steps);
        [self.examine_hosts_of(unseen), later].concat()
    }

    /// Starts a new cluster from the source that loses the least. If some members were not seen,
    /// this is an alternative that omits them.
    pub(crate) fn rebuild(&self) -> Vec<Step> {
        if self.members.iter().all(MemberFacts::is_unseen) {
            return Vec::new();
        }
        self.rebuild_where(UnseenMembers::AreOmitted)
    }

    /// Starts a new cluster. If some members were not seen, this is an alternative, because they
    /// may have later data.
    pub(crate) fn rebuild_where(&self, unseen_members: UnseenMembers) -> Vec<Step> {
        let unseen = self.list_unseen();
        let are_omitted = unseen_members == UnseenMembers::AreOmitted;
        let gone = Vec::from_iter(unseen.iter().filter(|_| are_omitted).map(String::as_str));
        let mut sources = self.list_sources(&gone);
        for source in &mut sources {
            // If all members join, the steps stop them first.
            source.stops_serving = !are_omitted;
        }
        let choice = self.choose(sources);
        if unseen.is_empty() {
            return choice.steps;
        }
        let names = unseen.join(", ");
        let newer = choice.revision.map(|revision| format!("revision above {revision}"));
        let newer = newer.unwrap_or(if are_omitted { "data" } else { "later revision" }.to_owned());
        let (are, have) = if unseen.len() == 1 { ("is", "has") } else { ("are each", "have") };
        if !are_omitted {
            return only_if(&format!("{names} {have} no {newer}"), choice.steps);
        }
        let edit = self.cluster_file.iter();
        let edit = edit.map(|file| Step::manual(format!("remove {names} from {}", file.display())));
        let condition = format!(
            "{names} {are} gone for good or {have} no {newer}, and etcd stays stopped there"
        );
        only_if(&condition, edit.chain(choice.steps))
    }

    /// Checks the steps that restore revision `good` in place of a cluster that serves.
    pub(crate) fn check_restore(&self, steps: Vec<Step>, good: Revision) -> Vec<Step> {
        let candidate = Candidate {
            title: "the backups".to_owned(),
            steps,
            expected: Outcome { revision: Some(good), ..Outcome::default() },
            stops_serving: true,
            ..Candidate::default()
        };
        self.choose(vec![candidate]).steps
    }

    /// The restore that is needed if the latest member is intact, but the backups are newer.
    pub(crate) fn restore_if_behind(&self, member: &MemberFacts) -> Option<Vec<Step>> {
        let revision = member.data.revision()?;
        let backup = self.backup(&[]);
        if backup.expected.revision <= Some(revision) {
            return None;
        }
        let start = Candidate {
            title: format!("the data of {}", member.name),
            steps: vec![member.start()],
            source: Some(member.name.clone()),
            expected: Outcome { revision: Some(revision), ..Outcome::default() },
            ..Candidate::default()
        };
        let choice = self.choose(vec![start, backup]);
        matches!(choice.verdict, Verdict::Checked | Verdict::Blocked).then_some(choice.steps)
    }

    /// The names of the members whose data doctor knows nothing about.
    pub(crate) fn list_unseen(&self) -> Vec<String> {
        let examined = self.members.iter().filter(|member| member.is_unseen());
        let mut names = Vec::from_iter(examined.map(|member| member.name.clone()));
        names.extend(list_unqueried(self).map(|listed| listed.name.clone()));
        names.extend_from_slice(&self.unexamined);
        if names.is_empty() { list_former_peers(self) } else { names }
    }

    /// Sends the user to the hosts of these members.
    pub(crate) fn examine_hosts_of(&self, names: &[String]) -> Vec<Step> {
        let examine = |name: &String| match self.members.iter().find(|member| member.name == *name)
        {
            Some(member) => self.examine_host(member),
            None => self.examine_host(&MemberFacts::named(name)),
        };
        names.iter().filter_map(examine).collect()
    }
}
