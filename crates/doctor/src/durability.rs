//! Whether a member's data outlasts a restart of its container and a reboot of its host.

use crate::{
    facts::{MemberFacts, Observations},
    finding::{Cause, Finding, Step},
};
use hosts::quote_path;
use std::path::Path;

pub(crate) fn diagnose(seen: &Observations, findings: &mut Vec<Finding>) {
    // A directory without an endpoint may be a copy.
    for member in seen.members.iter().filter(|member| member.live.is_some()) {
        if let Some(dir) = member.local.as_ref().and_then(|local| local.unmounted_dir.as_deref()) {
            findings.push(report_unmounted(seen, member, dir));
        } else if let Some(dir) = member.files.directory_in_memory() {
            let dir = quote_path(dir);
            let copy = format!(
                "copy {dir} to a disk with `cp -a`, and mount that copy at the same path, also in /etc/fstab"
            );
            findings.push(
                Finding::about(member, Cause::DataInMemory, "keeps its data in memory")
                    .evidence([format!("{dir} is on tmpfs or ramfs, so a reboot deletes it")])
                    .cure([member.stop(), Step::manual(copy), member.start()]),
            );
        }
    }
}

fn report_unmounted(seen: &Observations, member: &MemberFacts, dir: &Path) -> Finding {
    let (shown, has_data) = (quote_path(dir), member.files.has_unmounted_data);
    let mut evidence =
        vec![format!("{shown} is in no volume of its container, so each restart deletes the data")];
    evidence.extend(has_data.then(|| format!("etcd does not see the data in the host's {shown}")));
    let mount = Step::manual(format!(
        "in {}, mount the host's {shown} at the same path; in a pod, that takes a hostPath volume and a volumeMount",
        member.settings()
    ));
    let finding = Finding::about(member, Cause::DataOutsideVolume, "keeps its data in no volume")
        .evidence(evidence);
    let file = format!("etcd-{}.db", seen.now.as_second());
    let save = member.live.as_ref().filter(|live| live.is_serving()).map(|live| {
        let save = format!("lifeboat snapshot save {file} {}", live.client_flags);
        Step::run("stop its clients, and save the data that the restart will delete", save)
            .on(member)
    });
    let [own] = seen.listed_members() else {
        let mount = mount.prefixed("change one member at a time, each after all serve again: ");
        // etcd panics if it returns without its entries, and gets new data only as a new member.
        let finding = finding.cure(save).cure([mount, member.start()]);
        return finding.alternative("it does not serve then", seen.replace_member(member));
    };
    if save.is_none() {
        return finding.cure([mount, member.start()]);
    }
    let restore = own.restore_command(&file, &shown);
    let restore = (!has_data).then(|| Step::run("restore it on the host", restore).on(member));
    finding.cure(save).cure(restore).cure([mount, member.start()])
}

#[cfg(test)]
mod tests {
    use crate::{facts::Observations, tests::REPLACE_M3};

    #[test]
    fn data_outside_a_volume_is_saved_before_the_restart() {
        let save = "lifeboat snapshot save etcd-0.db --endpoints m1";
        let restore = "lifeboat restore etcd-0.db --name m1 --initial-cluster m1=https://m1.test:2380 --data-dir /d";
        for (size, has_data, commands) in [
            (1, false, &[save, restore][..]),
            (1, true, &[save]),
            (3, false, &[&save.replace("m1", "m3"), REPLACE_M3]),
        ] {
            let mut seen = Observations::healthy(size);
            let member = seen.members.last_mut().unwrap();
            member.local.as_mut().unwrap().unmounted_dir = Some("/d".into());
            member.files.has_unmounted_data = has_data;
            seen.assert_findings(&format!("data_outside_volume m{size}"), commands);
        }
    }
}
