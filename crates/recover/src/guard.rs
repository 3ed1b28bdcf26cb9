//! Whether a cluster may be stopped to restore a backup in its place. As long as it serves, it may not.

use crate::{agent::AgentAnswer, plan::ChosenBackup, survey::healthy_members};

/// Why a cluster must not be stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterInUse {
    /// The cluster serves.
    #[error("the cluster is healthy: {} can accept writes", healthy.join(", "))]
    Healthy {
        /// The members that can write.
        healthy: Vec<String>,
        /// The members that cannot. They can be replaced.
        lost: Vec<String>,
    },
    /// The cluster serves, but it may have begun anew in an empty directory.
    #[error("the cluster is healthy: {} can accept writes; but {doubt}", healthy.join(", "))]
    Doubtful {
        /// The members that can write.
        healthy: Vec<String>,
        /// Why it may have begun anew.
        doubt: String,
    },
    /// A member refuses the user that asks, so nobody knows whether the cluster serves.
    #[error("cannot check whether the cluster is healthy: {member} denied access: {why}")]
    Unknown {
        /// The member that refuses.
        member: String,
        /// What it answered.
        why: String,
    },
}

/// Fails if the members' answers do not show that the cluster has stopped serving.
pub fn refuse_cluster_in_use(
    answers: &[(String, AgentAnswer)],
    backup: &ChosenBackup,
) -> Result<(), ClusterInUse> {
    let healthy: Vec<_> = healthy_members(answers).into_iter().map(str::to_owned).collect();
    if healthy.is_empty() {
        let Some((member, answer)) = answers.iter().find(|(_, answer)| answer.denied) else {
            return Ok(());
        };
        let why = answer.error.clone().unwrap_or_else(|| "no response".to_owned());
        return Err(ClusterInUse::Unknown { member: member.clone(), why });
    }
    if let Some(doubt) = answers.iter().find_map(|(_, answer)| answer.doubt_same_cluster(backup)) {
        return Err(ClusterInUse::Doubtful { healthy, doubt });
    }
    let lost = answers.iter().filter(|(_, answer)| !answer.healthy);
    let lost = lost.map(|(label, _)| label.clone()).collect();
    Err(ClusterInUse::Healthy { healthy, lost })
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::Revision;

    fn answers(members: &[(bool, bool)]) -> Vec<(String, AgentAnswer)> {
        let answer = |(number, (healthy, denied)): (usize, &(bool, bool))| {
            let answer = AgentAnswer {
                healthy: *healthy,
                denied: *denied,
                revision: Revision(900),
                ..AgentAnswer::default()
            };
            (format!("m{}", number + 1), answer)
        };
        members.iter().enumerate().map(answer).collect()
    }

    #[test]
    fn a_cluster_is_stopped_only_if_no_member_serves_or_refuses() {
        let (serves, gone, refuses) = ((true, false), (false, false), (false, true));
        let check =
            |members: &[_]| refuse_cluster_in_use(&answers(members), &ChosenBackup::default());
        assert_eq!(check(&[gone, gone, gone]), Ok(()));
        let text = |members: &[_]| check(members).unwrap_err().to_string();
        assert!(text(&[gone, refuses]).contains("m2 denied access: no response"));
        assert_eq!(text(&[serves, gone]), "the cluster is healthy: m1 can accept writes");
        let Err(ClusterInUse::Healthy { lost, .. }) = check(&[serves, gone]) else { panic!() };
        assert_eq!(lost, ["m2"]);
    }

    #[test]
    fn a_cluster_that_may_have_begun_anew_is_left_to_a_person() {
        let mut answers = answers(&[(true, false)]);
        (answers[0].1.revision, answers[0].1.raft_index) = (Revision(20), 30);
        let backup = ChosenBackup { revision: Some(Revision(600)), ..ChosenBackup::default() };
        let error = refuse_cluster_in_use(&answers, &backup).unwrap_err();
        assert!(matches!(error, ClusterInUse::Doubtful { .. }), "{error}");
        assert!(
            error.to_string().contains("but it was reinitialised with an empty data directory"),
            "{error}"
        );
    }
}
