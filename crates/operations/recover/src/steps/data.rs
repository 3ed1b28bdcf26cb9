//! Commands that put the new data beside the old ones: sent from here, or fetched and built by the host.

use super::{
    HostCommands, PulledDigests, StepBuilder,
    disks::{report_missing_disk, test_mounted},
    quoted_parent, test_exists,
};
use crate::plan::PullSettings;
use data_swap::SwapScope;
use hosts::{facts::EtcdDirectory, quote, quote_path};
use std::path::{Path, PathBuf};

impl StepBuilder<'_> {
    pub(super) fn test_has_new_data(&self) -> String {
        format!(
            "{} || {}",
            test_exists(&self.dirs.mark_file(&self.dirs.data.new)),
            self.test_swapped()
        )
    }

    pub(super) fn finish_sent_data(&self) -> HostCommands {
        let mark = self.dirs.mark_file(&self.dirs.data.new);
        let trees = self.quoted_new_dirs();
        let part = quote_path(&mark.with_extension("part"));
        let mut run =
            format!("chmod -R u=rwX,go= {trees}\necho {} >{part}\n", quote(&self.plan.run));
        run += &self.copy_owner_and_mode();
        // The mark says that the new data are complete, so it is written last.
        run +=
            &format!("mv {part} {mark}\nsync {mark} 2>/dev/null || sync", mark = quote_path(&mark));
        let clear = self.remove_partial_data();
        let by_hand = format!(
            "{clear}\n{}\n{}\n{run}\nrm -f {}/snapshot.db",
            self.handle_parent_dirs(|parent| format!("(umask 022; mkdir -p {parent})")),
            self.restore_by_hand(),
            self.run_dir
        );
        let undo = format!("{clear}\n{}", self.remove_made_parents());
        self.require_disks(HostCommands {
            by_hand: Some(by_hand),
            ..self.new_commands(self.test_has_new_data(), run, undo)
        })
    }

    fn quoted_new_dirs(&self) -> String {
        let trees: Vec<_> = self.dirs.swapped_dirs().map(|dir| quote_path(&dir.new)).collect();
        trees.join(" ")
    }

    /// Removes new data that are incomplete.
    pub(super) fn remove_partial_data(&self) -> String {
        let workshop =
            self.dirs.restore_dir().map(|(folder, _)| format!(" {}", quote_path(&folder)));
        format!("rm -rf {}{}", self.quoted_new_dirs(), workshop.unwrap_or_default())
    }

    /// What was found about each swapped directory, in the order of
    /// [`HostDirs::swapped_dirs`](data_swap::HostDirs::swapped_dirs).
    fn found_directories(&self) -> [Option<&EtcdDirectory>; 2] {
        let facts = self.plan.host_facts(self.host);
        [facts.snap.as_ref().or(facts.data.as_ref()), facts.wal.as_ref()]
    }

    /// Whether the run must create the data directory.
    fn makes_data_dir(&self) -> bool {
        let data = self.plan.host_facts(self.host).data.as_ref();
        self.dirs.exchanged != SwapScope::DataDir && data.is_none_or(|data| !data.exists)
    }

    /// Gives the new directories the owner and the mode of the old ones.
    fn copy_owner_and_mode(&self) -> String {
        let facts = self.plan.host_facts(self.host);
        let of_data = facts.data.as_ref().and_then(|data| data.owner.as_ref());
        let fallback = of_data.or(facts.service_owner.as_ref());
        let mut text = String::new();
        let mut give = |flag: &str, directory: &Path, was: Option<&String>| {
            let owner = self.host.owner.as_deref().or(was.map(String::as_str));
            if let Some(owner) = owner.filter(|owner| !["root:root", "0:0"].contains(owner)) {
                text += &format!("chown {flag}{} {}\n", quote(owner), quote_path(directory));
            }
        };
        if self.makes_data_dir() {
            give("", self.dirs.data_dir(), fallback);
        }
        for (dir, found) in self.dirs.swapped_dirs().zip(self.found_directories()) {
            let was = found.and_then(|found| found.owner.as_ref()).or(fallback);
            give("-R ", &dir.new, was);
        }
        self.set_modes() + &text
    }

    /// Sets the modes of the new directories. They are private to etcd unless the old directory was not.
    fn set_modes(&self) -> String {
        let mut text = String::new();
        if self.makes_data_dir() {
            text += &format!("chmod 700 {}\n", quote_path(self.dirs.data_dir()));
        }
        for (dir, found) in self.dirs.swapped_dirs().zip(self.found_directories()) {
            let is_member = *dir == self.dirs.data && self.dirs.exchanged != SwapScope::DataDir;
            let mode = found.and_then(|found| found.mode.as_ref());
            if let Some(mode) = mode.filter(|_| !is_member && dir.files.is_none()) {
                text += &format!("chmod {} {}\n", quote(mode), quote_path(&dir.new));
            }
        }
        text
    }

    /// Handles the parent folders of the new directories. Folders that existed must still exist, as otherwise their disk is
    /// missing; others are created by `make`.
    fn handle_parent_dirs(&self, make: impl Fn(&str) -> String) -> String {
        let there = |folder: &str| {
            format!(
                "[ -d {folder} ] || {{ echo {folder} 'does not exist: check that its disk is mounted' >&2; exit 1; }}"
            )
        };
        let disks = self.required_disks().into_iter();
        let mut lines: Vec<_> = disks
            .map(|disk| {
                format!("{} || {{ {}; exit 1; }}", test_mounted(disk), report_missing_disk(disk))
            })
            .collect();
        if self.makes_data_dir() {
            let data = self.plan.host_facts(self.host).data.as_ref();
            let data_dir = self.dirs.data_dir();
            lines.extend(
                data.filter(|data| data.no_parent.is_none())
                    .map(|_| there(&quoted_parent(data_dir))),
            );
            lines.push(make(&quote_path(data_dir)));
        }
        for (dir, found) in self.dirs.swapped_dirs().zip(self.found_directories()) {
            let folder = quoted_parent(&dir.new);
            let is_missing = found.is_none_or(|found| found.no_parent.is_some());
            lines.push(if is_missing { make(&folder) } else { there(&folder) });
        }
        lines.join("\n")
    }

    /// Creates missing parent folders that everybody may pass through, and notes them in the file `made` for a rollback.
    pub(super) fn make_parent_dirs(&self) -> String {
        let made = format!("{}/made", self.run_dir);
        format!(
            "folder() {{ if [ ! -d \"$1\" ]; then folder \"$(dirname \"$1\")\"; echo \"$1\" >>{made}; mkdir \"$1\"; fi; }}\n{}",
            self.handle_parent_dirs(|parent| format!("(umask 022; folder {parent})"))
        )
    }

    /// Removes the parent folders that the run has created, if they are empty.
    fn remove_made_parents(&self) -> String {
        format!(
            "if [ -e {made} ]; then\nsort -r {made} | while read -r folder; do rmdir \"$folder\" 2>/dev/null || true; done\nfi",
            made = format_args!("{}/made", self.run_dir)
        )
    }

    /// Commands with which the host fetches the backup and builds its data by itself.
    pub(super) fn fetch_and_restore(&self, pull: &PullSettings) -> HostCommands {
        let sent = self.finish_sent_data();
        let Some(member) = &self.host.member else { return sent };
        let plan = self.plan;
        let into = self.restore_target();
        let mut words = vec![
            quote_path(&plan.agent.path_on(self.host)),
            "restore".to_owned(),
            format!("--repo {}", quote(&pull.repo)),
            format!("--name {}", quote(&member.name)),
            format!("--initial-cluster {}", quote(&plan.initial_cluster())),
            format!("--initial-cluster-token {}", quote(&plan.token)),
            format!("--data-dir {}", quote_path(&into)),
        ];
        let mut option = |flag: &str, value: Option<String>| {
            words.extend(value.map(|value| format!("--{flag} {}", quote(&value))));
        };
        let shown = |path: &PathBuf| path.display().to_string();
        option("cluster", plan.backup.cluster.clone());
        option("at", plan.backup.to_fixed_point());
        option("wal-dir", self.dirs.wal.as_ref().map(|wal| shown(&wal.new)));
        option("target-version", plan.target_version());
        option("identity", pull.identity.as_ref().map(shown));
        let bump =
            plan.backup.revision.map(|revision| plan.bump.amount_above(revision).to_string());
        option("bump-revision", bump);
        // Without a plan to print, the host does not read later changes to summarise them.
        words.push("--quiet".to_owned());
        // The run has already reported the losses and warnings (exit code 6) of this very point.
        words.push("--accept-loss".to_owned());
        // The stored objects can have changed since the plan, so the host repeats its check.
        if plan.backup.is_authenticated {
            words.insert(0, "LIFEBOAT_REQUIRE_AUTHENTICATION=1".to_owned());
        } else if pull.identity.is_some() {
            words.push("--allow-unauthenticated".to_owned());
        }
        let mut run = format!("{}\n{}\n", self.remove_partial_data(), self.make_parent_dirs());
        for name in &pull.variables {
            // `lifeboat` exports these variables at the top of the script that it sends.
            run += &format!(": \"${{{name}:?must be set where lifeboat runs}}\"\n");
        }
        if let Some(file) = &pull.env_file {
            run += &format!("set -a\n. {}\nset +a\n", quote_path(file));
        }
        // Progress output would hide the error, so only the part from `error:` on is shown.
        run += &format!(
            "{} >/dev/null 2>{log} || {{ code=$?; [ $code = 6 ] || {{ sed -n '/^error:/,$p' {log} >&2; return $code; }}; }}\n",
            words.join(" "),
            log = format_args!("{}/restore.log", self.run_dir)
        );
        run += &self.take_restored_data();
        run += &PulledDigests::new(plan, self.host)
            .record(&self.dirs.new_snap_dir(), &self.dirs.new_wal_dir());
        self.new_commands(sent.check, run + &sent.run, sent.undo)
    }

    /// The data directory that `restore` is told to create.
    fn restore_target(&self) -> PathBuf {
        self.dirs.restore_dir().map_or_else(|| self.dirs.data.new.clone(), |(folder, _)| folder)
    }

    /// Moves the part that is needed out of the restored data directory, and removes the rest.
    fn take_restored_data(&self) -> String {
        let Some((folder, part)) = self.dirs.restore_dir() else { return String::new() };
        let (folder, new) = (quote_path(&folder), quote_path(&self.dirs.data.new));
        format!("mv {folder}/{part} {new}\nrm -r {folder}\n")
    }

    /// Restores the data with etcd's own tools, from a snapshot that a person has copied into the run's folder.
    fn restore_by_hand(&self) -> String {
        let Some(member) = &self.host.member else { return String::new() };
        let into = self.restore_target();
        let wal = self.dirs.wal.as_ref().map(|wal| format!(" --wal-dir {}", quote_path(&wal.new)));
        let arguments = format!(
            "snapshot restore {}/snapshot.db --data-dir {}{} --name {} --initial-cluster {} --initial-cluster-token {} --initial-advertise-peer-urls {}",
            self.run_dir,
            quote_path(&into),
            wal.unwrap_or_default(),
            quote(&member.name),
            quote(&self.plan.initial_cluster()),
            quote(&self.plan.token),
            quote(&member.peer_urls.join(",")),
        );
        let bump = self.plan.backup.revision.map(|revision| self.plan.bump.amount_above(revision));
        let bump =
            bump.filter(|by| *by > 0).map(|by| format!(" --bump-revision {by} --mark-compacted"));
        let text = format!(
            "if command -v etcdutl >/dev/null; then etcdutl {arguments}{}\nelse ETCDCTL_API=3 etcdctl {arguments}; fi",
            bump.unwrap_or_default()
        );
        format!("{text}\n{}", self.take_restored_data())
    }
}
