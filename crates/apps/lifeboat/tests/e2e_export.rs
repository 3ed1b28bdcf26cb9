//! `export --format` and `--bump-revision`: each layout, and what etcd's own tools make of it.
//! No distribution runs here; the expectations come from their sources (docs/restore/export.md).

use age::secrecy::ExposeSecret;
use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};
use tempfile::TempDir;
use testbed::{
    Cluster, Etcd, Run, Tool, bolt_check,
    fixtures::{fixture, killed, killed_expected},
    until,
};

const BUMP: i64 = 1_000_000_000;
const TOKEN: &str = "K10aa::server:token-secret";
const RESOURCES: &str = "etc/kubernetes/static-pod-resources";

/// A working directory with the snapshot `file.db`, a `spool`, and an age identity.
struct Workspace {
    dir: TempDir,
    recipient: String,
}

impl Workspace {
    fn new() -> Self {
        let key = testbed::generate_age_key();
        let this =
            Self { dir: tempfile::tempdir().unwrap(), recipient: key.to_public().to_string() };
        this.write(".", &[&format!("identity={}", key.to_string().expose_secret())]);
        fs::copy(fixture("3.5.30/final.db"), this.path("file.db")).unwrap();
        fs::create_dir(this.path("spool")).unwrap();
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Creates `PATH=CONTENT` and `PATH -> TARGET` below `root`.
    fn write(&self, root: &str, files: &[&str]) {
        for file in files {
            let (name, rest) = file.split_once(" -> ").or(file.split_once('=')).unwrap();
            let path = self.path(root).join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            if file.contains(" -> ") {
                symlink(rest, path).unwrap();
            } else {
                fs::write(&path, rest).unwrap();
                fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
            }
        }
    }

    fn tool(&self, program: impl Into<PathBuf>, line: &str) -> Run {
        Run::of(Tool::new(program).command(line.split(' ')).current_dir(self.dir.path()))
    }

    /// Runs `export`, and checks that it prints no token and leaves no temporary file.
    fn export(&self, line: &str) -> Run {
        let line = format!("export {line} --spool-dir spool --identity identity");
        let run = self.tool(env!("CARGO_BIN_EXE_lifeboat"), &line);
        assert!(!run.to_string().contains("token-secret"), "{run}");
        assert_eq!(self.list("spool"), [""; 0]);
        let is_temporary = |name: &String| name.starts_with('.') || name.ends_with(".part");
        assert!(!self.list(".").iter().any(is_temporary), "{run}");
        run
    }

    /// Backs up `file.db` to the encrypted `repo`, with `paths` of the tree `host`.
    fn back_up(&self, paths: &[&str]) {
        let line = format!(
            "backup --repo ../repo --cluster prod --from-file ../file.db --recipient {} --include {}",
            self.recipient,
            paths.join(" --include ")
        );
        let mut command = Tool::new(env!("CARGO_BIN_EXE_lifeboat")).command(line.split(' '));
        Run::of(command.current_dir(self.path("host"))).ok();
    }

    fn list(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(directory)).unwrap();
        let mut names: Vec<_> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().unwrap().permissions().mode() & 0o777
    }

    /// Extracts an archive to `x`, and returns its names in order.
    fn extract(&self, archive: &str) -> Vec<String> {
        let _ = fs::remove_dir_all(self.path("x"));
        fs::create_dir(self.path("x")).unwrap();
        let names = self.tool("tar", &format!("-xvzf {archive} -C x")).ok().stdout;
        names.lines().map(|name| name.trim_end_matches('/').to_owned()).collect()
    }

    /// Checks that etcdutl restores a bumped snapshot, with its checksum.
    fn assert_restores(&self, snapshot: &str, flags: &str) {
        let etcdutl = |line: String| self.tool(Etcd::V3_6.file_tool(), line.trim()).ok();
        let status = etcdutl(format!("snapshot status {snapshot} -w json")).json();
        assert!(status["revision"].as_i64().unwrap() > BUMP, "{status}");
        etcdutl(format!("snapshot restore {snapshot} --data-dir restored {flags}"));
        // k3s rejects an index of 0, which a point in history has before it is restored.
        let db = snapshot::Snapshot::open(&self.path("restored/member/snap/db")).unwrap();
        assert!(db.status(&mut drop).unwrap().1.meta.consistent_index > Some(0));
        fs::remove_dir_all(self.path("restored")).unwrap();
    }
}

#[test]
fn etcd_starts_on_an_export_without_its_alarm_and_watchers_must_relist() {
    Etcd::for_each_release(|release| {
        let space = Workspace::new();
        let old = Cluster::builder(release).members(1).flag("--quota-backend-bytes=200000").start();
        old.put("a", "kept");
        let large = "x".repeat(50_000);
        let fill = || {
            let _ = old.try_etcdctl(["put", "large", &large]);
            old.etcdctl(["alarm", "list"]).stdout.contains("NOSPACE").then_some(())
        };
        until("the quota is exceeded", fill, || old.members()[0].log());
        old.etcdctl(["snapshot", "save", space.path("full.db").to_str().unwrap()]);
        let seen = old.revision();
        let bump = crate::bump::ClockBump::now();
        space.export("plain.db --from full.db").code_is(6).stderr_has(&["has an active alarm"]);
        let run = space.export("talos.db --format talos --from full.db").ok();
        let run = run.stderr_has(&["NOSPACE alarm"]);
        assert!(run.stdout.contains("`lifeboat recover plan --platform talos "), "{run}");
        bolt_check(&space.path("talos.db"));

        let survey = |name| {
            let file = snapshot::Snapshot::open(&space.path(name)).unwrap();
            file.verify(snapshot::DigestRule::Required, &mut drop).unwrap().survey().clone()
        };
        let (before, after) = (survey("full.db"), survey("talos.db"));
        assert!(after.meta.consistent_index > Some(0));
        assert_eq!(after.meta.consistent_index, before.meta.consistent_index);
        assert_eq!(
            (after.members, after.cluster_version),
            (before.members, before.cluster_version)
        );

        let mut new = Cluster::builder(release).members(1).lay_out();
        let (tool, member) = (new.version().file_tool(), &new.members()[0]);
        space.tool(&tool, "snapshot status talos.db").ok();
        let restore = format!(
            "snapshot restore talos.db --name {} --data-dir {} --initial-cluster {} \
             --initial-advertise-peer-urls {}",
            member.name(),
            member.data_dir().display(),
            new.initial_cluster(),
            new.peer_url(0)
        );
        space.tool(&tool, &restore).ok();
        new.start_all();
        bump.assert_gave(new.revision());
        assert_eq!(new.keys_at(new.revision()), old.keys_at(seen));
        new.put("a", "new");
        let watch = new.try_etcdctl(["watch", "a", "--rev", &(seen + 1).to_string()]);
        assert!(watch.to_string().contains("has been compacted"), "{watch}");

        // The WAL continues a snapshot, but not a bumped export of it.
        new.etcdctl(["snapshot", "save", space.path("base.db").to_str().unwrap()]);
        new.put("a", "later");
        new.stop_all();
        let data_dir = new.members()[0].data_dir();
        fs::remove_file(data_dir.join("member/snap/db")).unwrap();
        space.export("bumped.db --from base.db --bump-revision 7").ok();
        let replay = format!("y.db --from-data-dir {} --base", data_dir.display());
        let run = space.export(&format!("{replay} bumped.db")).stderr_has(&["bumped revision"]);
        assert!(!space.path("y.db").exists(), "{run}");
        let restored = space.export(&format!("{replay} base.db")).code_is(3);
        restored.stderr_has(&["this cluster was restored"]);
        space.export(&format!("{replay} base.db --accept-loss")).ok();
    });
}

#[test]
fn the_bump_exceeds_the_highest_revision_of_every_source() {
    let (space, member) = (Workspace::new(), killed("3.5.16"));
    let archive = fixture("history-format-1.tar.gz").canonicalize().unwrap();
    space.tool("tar", &format!("-xf {}", archive.display())).ok();
    let revisions = |source: &str| {
        let json = space.export(&format!("x.db --force -w json {source}")).done().json();
        (json["source_revision"].as_i64(), json["revision"].as_i64().unwrap())
    };
    // The history ends at revision 30.
    assert_eq!(revisions("--repo repo --at revision:10"), (None, 10));
    assert_eq!(revisions("--repo repo --at revision:10 --bump-revision 5"), (Some(10), 35));
    let bump = crate::bump::ClockBump::now();
    let (source, bumped) = revisions("--repo repo --at revision:10 --format k3s");
    assert_eq!(source, Some(10));
    bump.assert_gave(bumped);
    space.assert_restores("x.db", "");
    assert_eq!(revisions("--from x.db --bump-revision 1"), (Some(bumped), bumped + 1));
    assert_eq!(revisions("--repo repo --format talos --bump-revision 0"), (Some(30), 30));
    let last = killed_expected("3.5.16").revision_after_restart;
    let source = format!("--from-data-dir {} --format talos", member.path().display());
    let (source, bumped) = revisions(&source);
    assert_eq!(source, Some(last));
    bump.assert_gave(bumped);
    space.assert_restores("x.db", "");

    let piped = space.export("- --from file.db --bump-revision auto").ok().stdout_bytes;
    fs::write(space.path("piped.db"), piped).unwrap();
    space.assert_restores("piped.db", "");
    space.export("- --from file.db --format talos").code_is(2);
    space.export(&format!("y.db --from file.db --bump-revision {}", u64::MAX)).code_is(2);
    assert!(!space.path("y.db").exists());
}

#[test]
fn k3s_gets_its_token_from_a_moved_directory_or_from_a_host() {
    let space = Workspace::new();
    space.write("host", &["data/server/token -> /secrets/t", &format!("secrets/t={TOKEN}")]);
    space.back_up(&["data/server/token", "secrets/t"]);
    space.export("s.db --repo repo --format k3s --include-to files").ok();
    assert_eq!([space.read("s.db.token"), space.read("files/secrets/t")], [TOKEN; 2]);
    assert_eq!([space.mode("s.db"), space.mode("s.db.token")], [0o600; 2]);
    space.assert_restores("s.db", "");

    fs::remove_file(space.path("s.db")).unwrap();
    space.export("s.db --repo repo --format k3s").code_is(5).stderr_has(&["s.db.token"]);
    space.export("new/ --repo repo --format k3s").code_is(2).stderr_has(&["trailing slash"]);
    space.export("s.zip --repo repo --format k3s").code_is(2).stderr_has(&["unzip"]);
    let run = space.export("r.db --from file.db --format rke2 --files-from host").code_is(6);
    run.stderr_has(&["warning", "/var/lib/rancher/rke2/server/token"]);
    assert!(!space.path("r.db.token").exists());
    space.write("host", &["etc/rancher/rke2/config.yaml=data-dir: /data"]);
    space.export("r.db --force --from file.db --format rke2 --files-from host").ok();
    assert_eq!(space.read("r.db.token"), TOKEN);

    // The token of another cluster does not stay next to a new snapshot.
    space.export("s.db --from file.db --format k3s").code_is(5).stderr_has(&["s.db.token"]);
    space.export("s.db --from file.db --format k3s --force").code_is(6);
    assert!(!space.path("s.db.token").exists());
}

#[test]
fn the_bump_exceeds_every_backup_of_a_repository_without_history() {
    let space = Workspace::new();
    space.write("host", &["a="]);
    space.back_up(&["a"]);
    let first = space.export("first.db --repo repo --format talos -w json").ok().json();
    space.export("file.db --force --from first.db --bump-revision 5").ok();
    let line = "backup --repo repo --cluster prod --from-file file.db --recipient";
    space.tool(env!("CARGO_BIN_EXE_lifeboat"), &format!("{line} {}", space.recipient)).ok();
    let name = first["name"].as_str().unwrap();
    let again = space.export(&format!("again.db --repo repo --at {name} --format talos -w json"));
    assert_eq!(again.ok().json()["revision"], first["revision"].as_i64().unwrap() + 5 + BUMP);
    let note = format!("`lifeboat export unused.db --at {name} --include-to DIR --repo ");
    space.export("k3s.db --repo repo --format k3s").code_is(6).stderr_has(&[&note]);
}

#[test]
fn k3s_gets_only_the_token_that_matches_the_snapshot() {
    let (space, etcd) = (Workspace::new(), Cluster::builder(Etcd::V3_6).members(1).start());
    // These are the first 12 digits of the SHA-256 of `old` and of `new:1`.
    etcd.put("/bootstrap/cba06b5736fa", "CAs");
    etcd.put("/bootstrap/09df2fff14e2", "CAs");
    etcd.etcdctl(["del", "/bootstrap/cba06b5736fa"]);
    etcd.etcdctl(["snapshot", "save", space.path("file.db").to_str().unwrap()]);
    let (path, new) = ("var/lib/rancher/k3s/server/token", "K10aa::server:new:1\n");
    space.write("host", &[&format!("{path}=K10aa::server:old")]);
    space.back_up(&[path]);
    let run = space.export("s.db --repo repo --format k3s -w json").code_is(6);
    let base = run.stderr_has(&["none matches", "token of that time"]).json()["name"].take();
    assert!(!space.path("s.db.token").exists());

    space.write("host", &[&format!("{path}={new}")]);
    space.export("host.db --repo repo --format k3s --files-from host").ok();
    etcd.put("a", "later");
    etcd.etcdctl(["snapshot", "save", space.path("file.db").to_str().unwrap()]);
    space.back_up(&[path]);
    space.export(&format!("next.db --repo repo --format k3s --at {}", base.as_str().unwrap())).ok();
    assert_eq!([space.read("host.db.token"), space.read("next.db.token")], [new; 2]);
}

#[test]
fn k0s_gets_an_archive_with_parents_first_and_no_links() {
    let space = Workspace::new();
    let files =
        ["ca.key=old", "etcd/ca.key=e", "link.key -> ca.key", "lost -> /absent", "sa.key=s"];
    space.write("host/var/lib/k0s/pki", &files);
    space.back_up(&["var/lib/k0s/pki"]);
    let run = space.export("k.tar.gz --repo repo --format k0s").code_is(1);
    run.stderr_has(&["/etc/k0s/k0s.yaml", "--files-from"]);
    assert!(!space.path("k.tar.gz").exists());

    let unit = "etc/systemd/system/k0scontroller.service=[Service]\nExecStart=/bin/k0s controller";
    space.write("live", &[unit, "var/lib/k0s/pki/ca.key=new", "var/lib/k0s/manifests/a/b.yaml=m"]);
    let export = || space.export("k.tar.gz --force --repo repo --format k0s --files-from live");
    export().code_is(6).stderr_has(&["default configuration", "skipped /var/lib/k0s/pki/lost"]);
    let config = "spec:\n  storage:\n    etcd:\n      peerAddress: 10.0.0.2 # c2\n";
    let drop_in = "etc/systemd/system/k0scontroller.service.d/own.conf=[Service]\nExecStart=\n\
        ExecStart=/bin/k0s controller \\\n '--config' '/c.yaml'";
    space.write("live", &[drop_in, &format!("c.yaml={config}")]);
    export().code_is(6).stderr_has(&["peerAddress to 10.0.0.2"]);
    assert_eq!(
        space.extract("k.tar.gz").join(" "),
        "etcd-snapshot.db pki pki/ca.key pki/etcd pki/etcd/ca.key pki/link.key pki/sa.key \
         manifests manifests/a manifests/a/b.yaml k0s.yaml"
    );
    assert!(!space.path("x/pki/link.key").is_symlink());
    assert_eq!([space.read("x/pki/link.key"), space.read("x/k0s.yaml")], ["old", config]);
    assert_eq!([space.mode("k.tar.gz"), space.mode("x/pki/ca.key")], [0o600; 2]);
    space.assert_restores("x/etcd-snapshot.db", "");

    let names = space.extract("k.tar.gz");
    let run = space.export("again.tar.gz --from k.tar.gz --format k0s --include-to files").ok();
    assert!(!run.stderr.contains("only the snapshot"), "{run}");
    assert_eq!(space.extract("again.tar.gz"), names);
    assert_eq!(space.read("files/etc/k0s/k0s.yaml"), config);
    space.export("none.db --from file.db --include-to none").code_is(2);
}

#[test]
fn openshift_gets_the_pod_resources_that_the_manifests_name() {
    let space = Workspace::new();
    let pods = ["etcd-pod-3", "etcd-pod-4", "kube-apiserver-pod-9", "kube-apiserver-pod-10"];
    let files = pods.map(|pod| format!("{RESOURCES}/{pod}/pod.yaml={pod}"));
    space.write("host", &files.each_ref().map(String::as_str));
    space.write(
        "host",
        &[&format!("etc/kubernetes/manifests/etcd-pod.yaml=/{RESOURCES}/etcd-pod-3")],
    );
    space.back_up(&["etc/kubernetes"]);
    let run = space.export("out --repo repo --format openshift").code_is(1);
    run.stderr_has(&["kube-controller-manager-pod-N", "kube-scheduler-pod-N", "--files-from"]);
    assert!(!space.path("out").exists());

    let live = ["kube-controller-manager-pod-2/f=", "kube-scheduler-pod-1/f=", "etcd-pod-7/f="];
    space.write(&format!("live/{RESOURCES}"), &live);
    let export = "out --repo repo --format openshift --files-from live";
    space.export(export).ok();
    space.export(export).code_is(5).stderr_has(&["--force"]);
    space.export(&format!("{export} --force")).ok();
    let [snapshot, resources] = &space.list("out")[..] else { panic!("{:?}", space.list("out")) };
    assert!(snapshot.starts_with("snapshot_") && snapshot.ends_with(".db"));
    assert!(resources.starts_with("static_kuberesources_") && resources.ends_with(".tar.gz"));
    assert_eq!([space.mode("out"), space.mode(&format!("out/{resources}"))], [0o700, 0o600]);
    space.extract(&format!("out/{resources}"));
    assert_eq!(
        space.list("x/static-pod-resources").join(" "),
        "etcd-pod-3 kube-apiserver-pod-10 kube-controller-manager-pod-2 kube-scheduler-pod-1"
    );
    // OpenShift's restore pod adds its own bump.
    space.assert_restores(&format!("out/{snapshot}"), "--mark-compacted --bump-revision 100");

    space.export("again --from out --format openshift").ok();
    let again = format!("again/{}", space.list("again")[1]);
    assert_eq!(space.extract(&again), space.extract(&format!("out/{resources}")));
    // These are the names of `cluster-backup.sh`.
    for name in space.list("again") {
        let path = |name: &str| space.path("again").join(name);
        fs::rename(path(&name), path(&name.replace("-lifeboat", ""))).unwrap();
    }
    space.export("again --from out --format openshift --force").code_is(5);

    space.write("out", &["notes=mine"]);
    space.export(&format!("{export} --force")).code_is(5);
    assert_eq!(space.list("out").len(), 3);
}

#[test]
fn kops_gets_one_backup_directory_and_a_store_is_never_replaced() {
    let space = Workspace::new();
    let run = space.export("out --from file.db --format kops").ok().stderr_has(&["leases"]);
    let [name] = &space.list("out")[..] else { panic!("{run}") };
    assert!(run.stdout.contains(&format!("the kOps backup is {name}\n")), "{run}");
    let time: jiff::Timestamp = name.strip_suffix("-lifeboat").unwrap().parse().unwrap();
    let backup = Path::new("out").join(name).display().to_string();
    assert_eq!(space.list(&backup), ["_etcd_backup.meta", "etcd.backup.gz"]);
    assert_eq!(
        space.read(&format!("{backup}/_etcd_backup.meta")).parse::<serde_json::Value>().unwrap(),
        serde_json::json!({"etcdVersion": "3.5.0", "timestamp": time.as_second().to_string()})
    );
    let snapshot = space.tool("gzip", &format!("-dc {backup}/etcd.backup.gz")).ok().stdout_bytes;
    fs::write(space.path("k.db"), &snapshot).unwrap();
    space.assert_restores("k.db", "");
    assert!(space.export("- --from out").ok().stdout_bytes == snapshot);
    space.export("out --from file.db --format kops --force").ok();
    assert_eq!(space.list("out").len(), 1);

    let files = ["etcd.backup.gz=theirs", "_etcd_backup.meta=", "notes="];
    for (name, count) in [("2026-01-01T00:00:00Z-000001", 2), ("my-lifeboat", 2), (name, 3)] {
        space.write(&format!("store/{name}"), &files[..count]);
        space.export("store --from file.db --format kops --force").code_is(5);
        assert_eq!(space.list(&format!("store/{name}")).len(), count);
        fs::remove_dir_all(space.path("store")).unwrap();
    }
}

#[test]
fn the_directories_of_a_killed_export_are_removed_but_not_those_of_a_running_one() {
    let space = Workspace::new();
    let leftover = |parent: &str| {
        let dir = format!("{parent}/.lifeboat-export-0123456789ab");
        space.write(&dir, &["token=secret"]);
        fs::set_permissions(space.path(&dir), fs::Permissions::from_mode(0o700)).unwrap();
        fs::File::open(space.path(&dir)).unwrap()
    };
    let (_, running) = (leftover("spool"), leftover("out"));
    running.lock().unwrap();
    space.export("out --from file.db --format kops").code_is(5);
    running.unlock().unwrap();
    space.export("out --from file.db --format kops").ok();
    assert_eq!(space.list("out").len(), 1);
}
