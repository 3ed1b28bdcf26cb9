//! Signs that a member which lists only itself belongs to a larger cluster.
//!
//! kubeadm's first node has only itself in `--initial-cluster`, so it looks like a cluster of one
//! once its data is deleted. Restoring it while the others serve would split the cluster.

use crate::{
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
};
use hosts::{discover::host_of_url, platform::replace_advice, quote};
use std::collections::BTreeSet;

/// Offers a replacement before any restore. Runs after the other rules, and amends their cures.
pub(crate) fn diagnose(seen: &Observations, findings: &mut [Finding]) {
    let ([member], 0..=1) = (&seen.members[..], seen.listed_members().len()) else { return };
    let clusters = seen.backups.iter().flat_map(|backups| &backups.report.clusters);
    let backed_up = list_hosts(clusters.flat_map(|cluster| &cluster.peer_urls));
    let initial = member.local.iter().flat_map(|local| &local.initial_cluster);
    let initial = list_hosts(initial.map(|(_, url)| url));
    let (sign, hosts) = if backed_up.len() > 1 {
        ("a backup lists other members", backed_up)
    } else if initial.len() > 1 {
        ("its --initial-cluster lists other members", initial)
    } else if member.log.shows_peers() {
        ("its log shows that other members contact it", vec!["HOST".to_owned(); 3])
    } else {
        return;
    };
    let runs = |step: &Step, command| step.command.as_ref().is_some_and(|it| it.contains(command));
    for finding in findings {
        let restores = |it| runs(it, "lifeboat recover run") || runs(it, "lifeboat recover plan");
        let at = match (finding.cure.iter().position(restores), finding.cause) {
            (Some(at), _) => at,
            // Its last step is a restore, which may have no command.
            (None, Cause::DataLost) => finding.cure.len().saturating_sub(1),
            (None, Cause::MemberDown) if member.log.shows_peers() => 0,
            _ => continue,
        };
        if let Some(step) = finding.cure.get_mut(at) {
            step.text.insert_str(0, "only if no other members have quorum: ");
        }
        finding.cure.insert(at, replace(seen, member, &hosts));
        finding.evidence.push(sign.to_owned());
    }
}

fn list_hosts<'u>(urls: impl Iterator<Item = &'u String>) -> Vec<String> {
    Vec::from_iter(urls.filter_map(|url| host_of_url(url)).collect::<BTreeSet<_>>())
}

/// A cluster file, if there is one, lacks the other members, so the command generates a new one.
fn replace(seen: &Observations, member: &MemberFacts, hosts: &[String]) -> Step {
    let text = "run `lifeboat doctor` on the other members' hosts; if they have quorum, replace \
                this member, because a restore would split the cluster";
    if let Some(platform) = seen.platform() {
        return Step::manual(format!("{text}: {}", replace_advice(platform)));
    }
    let (name, hosts) = (quote(member.etcd_name()), quote(&hosts.join(",")));
    let cluster = seen.invocation.cluster.as_deref().unwrap_or("etcd");
    let flags = format!("--cluster {cluster} --discover {hosts}");
    Step::run(text, format!("lifeboat recover replace all-members.yaml {name} {flags}"))
}
