//! Guards a restore that runs once on each host.

use super::{NewClusterArgs, PlannedCluster};
use crate::report::{Exit, Failure};
use recover::quote;
use source::PinnedPoint;

/// Flags that are left out of the printed command: the first two are replaced, and the others can
/// hold a password that `restore` does not use.
const OMITTED_FLAGS: [&str; 4] = ["--at", "--bump-revision", "--user", "--password"];

impl NewClusterArgs {
    /// Refuses, or warns about, a request that may give other data on the next host.
    pub(crate) fn check_same_on_each_host(
        &self,
        planned: &PlannedCluster,
        pinned: Option<PinnedPoint>,
    ) -> Result<(), Failure> {
        let is_one_of_several = self.all_members.is_none() && planned.cluster.members().len() > 1;
        let Some(PinnedPoint { drift, at, bump }) = pinned.filter(|_| is_one_of_several) else {
            return Ok(());
        };
        let problem = format!("members restored one by one may get different data: {drift}");
        let Some(at) = at.filter(|_| drift.must_refuse()) else {
            stderr_line!(
                "warning: {problem}; restore every member from the same one, or use --all-members DIR"
            );
            return Ok(());
        };
        let arguments = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
        let command = omit_flags(arguments).join(" ");
        let help = format!(
            "restore all members at once with --all-members DIR, or run this on every host, \
             including any that you have already restored, changing only the member's own flags:\n  \
             {command} --at {at} --bump-revision {bump}"
        );
        Err(Failure::new(Exit::Refused, problem, help))
    }
}

/// Returns the shell-quoted arguments without [`OMITTED_FLAGS`] and their values.
fn omit_flags(mut arguments: impl Iterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    while let Some(word) = arguments.next() {
        match word.split_once('=') {
            Some((flag, _)) if OMITTED_FLAGS.contains(&flag) => {}
            None if OMITTED_FLAGS.contains(&word.as_str()) => _ = arguments.next(),
            _ => kept.push(quote(&word)),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_command_has_no_old_point_and_no_password() {
        let line = "lifeboat|restore|--at=latest|--user|root:secret|--repo|a b|--password=secret|--bump-revision|auto|--name=m1";
        let kept = omit_flags(line.split('|').map(str::to_owned));
        assert_eq!(kept.join(" "), "lifeboat restore --repo 'a b' --name=m1");
    }
}
