//! What "no fault" rests on: the checks of a healthy cluster, and the members that each one missed.

use crate::{
    cluster::list_unqueried,
    data::lacks_upgrade_facts,
    facts::{MemberFacts, Observations},
};
use serde::Serialize;

/// A property of a healthy cluster. The names appear in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// All members are in one cluster.
    OneCluster,
    /// The data outlasts a restart.
    Durability,
    /// The log shows no recent trouble.
    RecentHealth,
    /// The next release of etcd will start.
    NextUpgrade,
}

/// How far a check was made. What it found is among the findings.
#[derive(Clone, Debug, Serialize)]
pub struct CheckResult {
    /// The check.
    pub check: Check,
    /// The members for which it could not be made.
    pub skipped: Vec<String>,
}

impl Check {
    /// Its name in a sentence.
    pub fn describe(self) -> &'static str {
        match self {
            Self::OneCluster => "membership",
            Self::Durability => "durability",
            Self::RecentHealth => "recent health",
            Self::NextUpgrade => "upgrade readiness",
        }
    }

    fn covers(self, member: &MemberFacts) -> bool {
        let is_unmounted = member.local.as_ref().is_some_and(|it| it.unmounted_dir.is_some());
        match self {
            Self::OneCluster => member.state().is_some(),
            Self::Durability => is_unmounted || member.live.is_some() && member.files.has_disks(),
            Self::RecentHealth => member.log.is_read,
            Self::NextUpgrade => !lacks_upgrade_facts(member),
        }
    }
}

pub(crate) fn list(seen: &Observations) -> Vec<CheckResult> {
    let absent = || list_unqueried(seen).map(|listed| &listed.name).chain(&seen.unexamined);
    let result = |check: Check| {
        let missed = seen.members.iter().filter(|member| !check.covers(member));
        let skipped = missed.map(|member| &member.name).chain(absent()).cloned().collect();
        CheckResult { check, skipped }
    };
    [Check::OneCluster, Check::Durability, Check::RecentHealth, Check::NextUpgrade]
        .map(result)
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_names_the_members_that_it_missed() {
        let mut seen = Observations::healthy(3);
        seen.members.pop();
        seen.members[0].log.is_read = true;
        let skipped: Vec<_> = list(&seen).into_iter().map(|it| it.skipped.join(" ")).collect();
        assert_eq!(skipped, ["m3", "m1 m2 m3", "m2 m3", "m1 m2 m3"]);
    }
}
