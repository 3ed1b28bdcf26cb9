//! A cluster whose hosts are all this machine. Scripts start and stop its members, and its `ssh`
//! runs the command here.

use etcd_live::{ConnectOptions, Connector, LiveError, Transaction};
use serde_json::Value;
use std::{
    cell::RefCell,
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
    process::{Child, Command},
    sync::atomic::{AtomicBool, Ordering},
};
use tempfile::TempDir;
use testbed::{Client, Etcd, Port, Run, Tool, until};

/// Flags for `recover`. With a script as the agent, the large test binary is not copied to the hosts.
pub(crate) const RECOVER_FLAGS: &str = "--yes --agent bin/agent";

const SSH: &str = r#"#!/bin/sh
for word; do [ "$word" != -O ] || exit 0; done
while [ $# -gt 0 ] && [ "$1" != -- ]; do shift; done
shift 2
exec sh -c "$*"
"#;

const AGENT: &str = concat!("#!/bin/sh\nexec '", env!("CARGO_BIN_EXE_lifeboat"), "' \"$@\"\n");

/// `$0.command` has the command line of etcd.
const SERVICE: &str = r#"#!/bin/sh
running() { [ -e "/proc/$(cat "$0.pid" 2>/dev/null)/exe" ]; }
case $1 in
  start) running || { setsid sh "$0.command" </dev/null >>"$0.log" 2>&1 9>&- & echo $! >"$0.pid"; } ;;
  stop | kill) ! running || kill -KILL "$(cat "$0.pid")"; while running; do sleep 0.05; done; rm -f "$0.pid" ;;
  running) running ;;
esac
"#;

pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) client: Port,
    pub(crate) peer: Port,
    pub(crate) version: Etcd,
    /// More flags. They override the usual ones.
    pub(crate) flags: Vec<String>,
    /// A command that runs etcd, such as `setpriv --reuid=1234`.
    pub(crate) wrapper: String,
}

pub(crate) struct Scene {
    pub(crate) members: Vec<Member>,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    /// More flags for etcdctl.
    pub(crate) client_flags: Vec<String>,
    /// More for the section `etcd` of the cluster file, as in `owner: '1234:1234',`.
    pub(crate) etcd_settings: String,
    directory: TempDir,
    /// Kills the members, which run in sessions of their own.
    watchdog: Child,
}

impl Scene {
    /// Starts a cluster, and writes a key.
    pub(crate) fn start(version: Etcd, members: usize, flags: &[&str]) -> Self {
        let scene = Self::lay_out(version, members, flags);
        scene.start_all();
        scene
    }

    pub(crate) fn lay_out(version: Etcd, members: usize, flags: &[&str]) -> Self {
        // Doctor warns of data on tmpfs, which /tmp may be.
        let directory =
            tempfile::Builder::new().prefix("lifeboat-doctor-").tempdir_in("/var/tmp").unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        let bin = directory.path().join("bin");
        fs::create_dir(&bin).unwrap();
        write_script(&bin.join("ssh"), SSH);
        write_script(&bin.join("agent"), AGENT);
        symlink(env!("CARGO_BIN_EXE_lifeboat"), bin.join("lifeboat")).unwrap();
        symlink(version.etcdctl(), bin.join("etcdctl")).unwrap();
        let member = |number| Member {
            name: format!("m{number}"),
            client: Port::take(),
            peer: Port::take(),
            version,
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            wrapper: String::new(),
        };
        let members = (1..=members).map(member).collect();
        let kill_all = r#"for file in "$1"/*.command; do sh "${file%.command}" kill; done"#;
        Self {
            watchdog: testbed::after_exit(kill_all).arg(directory.path()).spawn().unwrap(),
            members,
            scheme: "http",
            client_flags: Vec::new(),
            etcd_settings: String::new(),
            directory,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn data_dir(&self, index: usize) -> PathBuf {
        self.path(&self.members[index].name)
    }

    pub(crate) fn client_url(&self, index: usize) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.members[index].client.number)
    }

    pub(crate) fn peer_url(&self, index: usize) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.members[index].peer.number)
    }

    /// The flag `--endpoints` with all members.
    pub(crate) fn endpoints(&self) -> String {
        format!("--endpoints={}", self.client().endpoints.join(","))
    }

    pub(crate) fn client(&self) -> Client {
        let endpoints = (0..self.members.len()).map(|index| self.client_url(index)).collect();
        Client { version: self.members[0].version, endpoints, flags: self.client_flags.clone() }
    }

    pub(crate) fn client_of(&self, index: usize) -> Client {
        Client { endpoints: vec![self.client_url(index)], ..self.client() }
    }

    fn service(&self, index: usize) -> String {
        self.path(&format!("{}.service", self.members[index].name)).display().to_string()
    }

    /// Writes the services and the cluster file `c.yaml`, from the current fields.
    pub(crate) fn configure(&self) {
        let all = self.members.iter().enumerate();
        let cluster: Vec<_> =
            all.map(|(at, it)| format!("{}={}", it.name, self.peer_url(at))).collect();
        let mut yaml = "cluster: c\nhosts:\n".to_owned();
        for (at, Member { name, version, flags, wrapper, .. }) in self.members.iter().enumerate() {
            let (client, peer, service) =
                (self.client_url(at), self.peer_url(at), self.service(at));
            let data_dir = self.data_dir(at).display().to_string();
            let command = format!(
                "exec {wrapper} {} --name={name} --data-dir={data_dir} --logger=zap --unsafe-no-fsync \
                 --listen-client-urls={client} --advertise-client-urls={client} \
                 --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} \
                 --initial-cluster={} {}\n",
                version.server().display(),
                cluster.join(","),
                flags.join(" "),
            );
            // A member that was just launched may be about to read the file.
            fs::write(format!("{service}.new"), command).unwrap();
            fs::rename(format!("{service}.new"), format!("{service}.command")).unwrap();
            if !Path::new(&service).exists() {
                write_script(Path::new(&service), SERVICE);
            }
            yaml += &format!(
                "- host: {name}.test\n  member: {{name: {name}, peer-urls: ['{peer}'], client-urls: ['{client}']}}\n  \
                 ssh: {{state-dir: {data_dir}.state}}\n  etcd: {{{} data-dir: {data_dir}, service: {{command: \
                 {{start: {service} start, stop: {service} stop, running: {service} running}}}}}}\n",
                self.etcd_settings,
            );
        }
        fs::write(self.path("c.yaml"), yaml).unwrap();
    }

    /// Starts a member with its current fields, and does not wait for it.
    pub(crate) fn launch(&self, index: usize) {
        self.configure();
        self.shell(&format!("{} start", self.service(index))).ok();
    }

    pub(crate) fn start_all(&self) {
        for index in 0..self.members.len() {
            self.launch(index);
        }
        self.assert_accepts_writes();
    }

    /// Requires a login, and adds the user `root` with the password `rootword`.
    pub(crate) fn enable_auth(&self) {
        for line in ["user add root:rootword", "user grant-role root root", "auth enable"] {
            self.client().etcdctl(line.split(' '));
        }
    }

    pub(crate) fn kill(&self, index: usize) {
        self.shell(&format!("{} kill", self.service(index))).ok();
    }

    /// Sends a signal, such as `STOP`.
    pub(crate) fn signal(&self, index: usize, signal: &str) {
        self.shell(&format!("kill -{signal} $(cat {}.pid)", self.service(index))).ok();
    }

    /// Stops a member so that it writes everything to its database.
    pub(crate) fn stop(&self, index: usize) {
        self.signal(index, "TERM");
        self.wait_for_exit(index);
    }

    pub(crate) fn wait_for_exit(&self, index: usize) {
        let has_ended = || self.shell(&format!("{} running", self.service(index))).code != Some(0);
        until("the end of etcd", || has_ended().then_some(()), || self.log(index));
    }

    pub(crate) fn log(&self, index: usize) -> String {
        let log = fs::read(format!("{}.log", self.service(index))).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Writes a key through a member without TLS. This is much cheaper than running etcdctl.
    pub(crate) fn try_put(&self, index: usize, key: &str, value: &[u8]) -> Result<(), LiveError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let connector = Connector::new(ConnectOptions::unattended())?;
            let etcd = connector.connect(&self.client_url(index).parse().unwrap()).await?;
            loop {
                let old = etcd.read_key(key.as_bytes()).await?;
                let mut put = Transaction::default();
                put.swap(key.as_bytes(), old.map_or(0, |old| old.mod_revision), value.to_vec(), 0);
                if etcd.commit(put).await?.is_some() {
                    return Ok(());
                }
            }
        })
    }

    /// Waits until a write through this member succeeds.
    #[track_caller]
    pub(crate) fn wait_for_write(&self, index: usize) {
        let put = || self.client_of(index).try_etcdctl(["put", "probe", "1"]).code == Some(0);
        until("a write", || put().then_some(()), || self.log(index));
    }

    #[track_caller]
    pub(crate) fn assert_accepts_writes(&self) {
        for index in 0..self.members.len() {
            self.wait_for_write(index);
        }
    }

    /// A shell command in the scene's directory, with its `lifeboat`, `etcdctl` and `ssh`.
    pub(crate) fn command(&self, line: &str) -> Command {
        let path = format!("{}:{}", self.path("bin").display(), std::env::var("PATH").unwrap());
        let mut command = Tool::new("sh").command(["-c", line]);
        command.current_dir(&self.directory).env("PATH", path);
        command.env("LIFEBOAT_STATE_DIR", self.path("state"));
        command
    }

    pub(crate) fn shell(&self, line: &str) -> Run {
        Run::of(&mut self.command(line))
    }

    /// Runs doctor until its first finding has this cause, and returns that finding. A busy machine
    /// can make a healthy member miss doctor's deadline, and a fault can take a moment to show.
    #[track_caller]
    pub(crate) fn diagnose(&self, arguments: &str, cause: &str) -> Value {
        let last = RefCell::new(String::new());
        let diagnose = || {
            let is_late = last.borrow().contains("in time");
            let needs_time = is_late && !arguments.contains("--command-timeout");
            let timeout = if needs_time { "--command-timeout 30s" } else { "" };
            let run = self.shell(&format!("lifeboat doctor {arguments} {timeout} -w json"));
            assert_ne!(run.stdout, "", "{}", run.stderr);
            last.replace(run.stdout.clone());
            let finding = run.json()["findings"][0].clone();
            (finding["cause"] == cause).then_some((run, finding))
        };
        let (run, finding) = until(cause, diagnose, || last.borrow().clone());
        assert_ne!(run.code, Some(0), "{}", run.stdout);
        assert_eq!(run.code == Some(6), finding["severity"] == "warning", "{}", run.stdout);
        finding
    }

    /// Runs doctor until it reports this state for the first member.
    #[track_caller]
    pub(crate) fn wait_for_state(&self, arguments: &str, state: &str) {
        let doctor = || self.shell(&format!("lifeboat doctor {arguments} -w json"));
        let has_state = || (doctor().json()["members"][0]["state"] == state).then_some(());
        until(state, has_state, || doctor().to_string());
    }

    /// Runs the commands of the finding's first cure, as printed. Prompts are skipped.
    #[track_caller]
    pub(crate) fn cure(&self, finding: &Value) {
        self.cure_if(finding, "");
    }

    /// Runs the first cure whose condition has these words.
    #[track_caller]
    pub(crate) fn cure_if(&self, finding: &Value, words: &str) {
        let steps = finding["cure"].as_array().unwrap();
        let mut conditions =
            steps.iter().filter(|it| it["command"].is_string()).map(|it| &it["only_if"]);
        let chosen = conditions.find(|it| it.as_str().unwrap_or("").contains(words));
        let commands = steps.iter().filter(|it| Some(&it["only_if"]) == chosen);
        let commands: Vec<_> = commands.filter_map(|step| step["command"].as_str()).collect();
        assert!(!commands.is_empty(), "{finding}");
        for (at, command) in commands.iter().enumerate() {
            let is_commit = command.starts_with("lifeboat recover commit");
            let flags = if command.starts_with("lifeboat recover") && !is_commit {
                RECOVER_FLAGS
            } else if command.ends_with("--fix") {
                "--yes"
            } else {
                ""
            };
            let run = self.shell(&format!("{command} {flags}"));
            if command.ends_with("--fix") && at + 1 < commands.len() {
                // It ends with another examination, which finds that etcd is yet to be started.
                assert!(run.stdout.contains("Fixed: "), "{}{}", run.stdout, run.stderr);
            } else {
                run.ok();
            }
        }
    }

    /// Waits for all members, and checks that doctor has no finding.
    #[track_caller]
    pub(crate) fn assert_cured(&self) {
        self.assert_accepts_writes();
        let run = self.shell("lifeboat doctor c.yaml --command-timeout 120s -w json").ok();
        assert_eq!(run.json()["findings"], serde_json::json!([]));
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let _ = self.watchdog.wait(); // closes its input first
    }
}

/// A shell writes the file: an open descriptor that another thread's child inherits would make it
/// fail to start with ETXTBSY.
fn write_script(path: &Path, text: &str) {
    let script = r#"printf %s "$1" >"$0" && chmod +x "$0""#;
    Run::of(Command::new("sh").args(["-c", script]).arg(path).arg(text)).ok();
}

/// Runs the test on etcd 3.7, and in `./test release` also on 3.5.
pub(crate) fn on_releases(test: impl Fn(Etcd) + Sync) {
    let has_run = AtomicBool::new(false);
    Etcd::for_each_release(|version| {
        if matches!(version, Etcd::V3_5 | Etcd::V3_7) {
            test(version);
            has_run.store(true, Ordering::Relaxed);
        }
    });
    assert!(has_run.into_inner(), "the test needs etcd 3.5 or 3.7");
}
