//! Guards a restore that runs once on each host.

use super::{NewClusterArgs, PlannedCluster};
use crate::context::CommandContext;
use crate::report::{Exit, Failure};
use hosts::quote;
use source::{Drift, PinnedPoint};

/// Flags that are left out of the printed command: the first two are replaced, and the others can
/// hold a password that `restore` does not use.
const OMITTED_FLAGS: [&str; 4] = ["--at", "--bump-revision", "--user", "--password"];

impl NewClusterArgs {
    /// Refuses a request that may give other data on the next host.
    pub(crate) fn check_same_on_each_host(
        &self,
        context: &CommandContext,
        planned: &PlannedCluster,
        pinned: Option<PinnedPoint>,
    ) -> Result<(), Failure> {
        let is_one_of_several =
            self.all_members.is_none() && planned.request.cluster.members().len() > 1;
        let Some(PinnedPoint { drift, at, bump }) = pinned.filter(|_| is_one_of_several) else {
            return Ok(());
        };
        let problem = format!("members restored one by one may get different data: {drift}");
        if drift == Drift::NewFile {
            let help =
                "name the snapshot file, or restore all members at once with --all-members DIR";
            return Err(Failure::new(Exit::Refused, problem, help));
        }
        let arguments = context.arguments.iter().map(|word| word.to_string_lossy().into_owned());
        let omitted = if at.is_some() { &OMITTED_FLAGS[..] } else { &OMITTED_FLAGS[1..] };
        let command = omit_flags(arguments, omitted).join(" ");
        let at = at.map(|at| format!(" --at {at}")).unwrap_or_default();
        let help = format!(
            "restore all members at once with --all-members DIR, or run this on \
             every host, including any that you have already restored, changing only the \
             member's own flags:\n  {command}{at} --bump-revision {bump}"
        );
        Err(Failure::new(Exit::Refused, problem, help))
    }
}

/// Returns the shell-quoted arguments without the `omitted` flags and their values.
fn omit_flags(mut arguments: impl Iterator<Item = String>, omitted: &[&str]) -> Vec<String> {
    let mut kept = Vec::new();
    while let Some(word) = arguments.next() {
        match word.split_once('=') {
            Some((flag, _)) if omitted.contains(&flag) => {}
            None if omitted.contains(&word.as_str()) => _ = arguments.next(),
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
        let kept = omit_flags(line.split('|').map(str::to_owned), &OMITTED_FLAGS);
        assert_eq!(kept.join(" "), "lifeboat restore --repo 'a b' --name=m1");
    }
}
