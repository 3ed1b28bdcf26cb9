//! Commands that stop and start etcd and its clients.

use super::{HostCommands, RunStep, StepBuilder, StepKind, new_step};
use hosts::{
    platform::Platform,
    quote, quote_path,
    service::ServiceScript,
    shell::{sync_file, wait_until},
    spec::{ClientService, Service},
};

/// How long a process may keep the database open after it was told to stop.
const UNLOCKED_SECONDS: u32 = 60;

impl StepBuilder<'_> {
    /// The clients that exist on the host. If that was not found out, all clients in the cluster's file.
    fn known_clients(&self) -> impl Iterator<Item = &ClientService> {
        let found = &self.plan.host_facts(self.host).clients;
        self.host.clients.iter().enumerate().filter_map(|(number, client)| {
            found.get(number).is_none_or(|(known, _)| *known).then_some(client)
        })
    }

    pub(super) fn clients_to_stop(&self) -> impl Iterator<Item = &ClientService> {
        self.known_clients().filter(|client| !client.restart)
    }

    pub(super) fn shell<'s>(&'s self, service: &'s Service) -> ServiceScript<'s> {
        ServiceScript::with_pods(service, &self.run_dir, &self.plan.host_facts(self.host).pods)
    }

    pub(super) fn etcd_shell(&self) -> ServiceScript<'_> {
        self.shell(&self.host.service)
    }

    pub(super) fn stop_clients(&self) -> HostCommands {
        let stopped: Vec<_> = self
            .clients_to_stop()
            .map(|client| self.shell(&client.service).test_is_stopped())
            .collect();
        let check = format!("{} || {{ {}; }}", self.test_started(), stopped.join(" && "));
        let each = |text: &dyn Fn(ServiceScript<'_>) -> String| {
            let texts: Vec<_> =
                self.clients_to_stop().map(|client| text(self.shell(&client.service))).collect();
            texts.join("\n")
        };
        let begin = |client: &ClientService| self.shell(&client.service).begin_stop();
        let mut run: Vec<_> = self.clients_to_stop().filter_map(begin).collect();
        run.push(each(&|shell| shell.stop()));
        self.new_commands(check, run.join("\n"), each(&|shell| self.start_if_installed(&shell)))
    }

    /// A rollback may have removed the unit or the manifest that the run had installed.
    pub(super) fn start_if_installed(&self, shell: &ServiceScript<'_>) -> String {
        if self.plan.setups.is_empty() {
            return shell.start();
        }
        format!(
            "if {}; then\n{}\nelse {}; fi",
            shell.test_is_known(),
            shell.start(),
            shell.allow_start()
        )
    }

    /// RKE2's etcd is a pod that outlives its unit.
    fn stop_etcd_service(&self) -> String {
        let stop = self.etcd_shell().stop();
        match self.installation().filter(|it| it.platform == Platform::Rke2) {
            Some(server) => format!("{stop}\n{{ {}; }} >&2", server.stop_command()),
            None => stop,
        }
    }

    pub(super) fn stop_etcd(&self) -> HostCommands {
        let etcd = self.etcd_shell();
        let free = format!("{} && {}", etcd.test_is_stopped(), self.test_db_unlocked());
        let run = format!("{}\n{}", self.stop_etcd_service(), self.wait_until_db_unlocked());
        // Before its files were installed, the host may have used another data directory.
        let facts = self.plan.host_facts(self.host);
        let ran_elsewhere = facts.service_running && facts.data_elsewhere.is_some();
        let undo = format!(
            "if {}; then\n{}\nelse {}; fi",
            if ran_elsewhere { "true".to_owned() } else { self.test_has_log() },
            self.start_if_installed(&etcd),
            etcd.allow_start()
        );
        self.new_commands(format!("{} || {{ {free}; }}", self.test_started()), run, undo)
    }

    /// Shell expression: exit 0 if no process has the database open. A running etcd holds a lock on it.
    fn test_db_unlocked(&self) -> String {
        let db = quote_path(&self.dirs.snap_dir(&self.dirs.data.current).join("db"));
        format!("{{ [ ! -e {db} ] || ! command -v flock >/dev/null || flock -n {db} true; }}")
    }

    fn wait_until_db_unlocked(&self) -> String {
        let what = "the database lock to be released";
        wait_until(&self.test_db_unlocked(), UNLOCKED_SECONDS, what)
    }

    /// Stops etcd if it runs again. A supervisor may have restarted it, and it would go on writing to a directory that is about to
    /// be renamed.
    pub(super) fn ensure_etcd_stopped(&self) -> String {
        let etcd = self.etcd_shell();
        format!(
            "if {}; then\n{}\nfi\n{}",
            etcd.test_is_running(),
            self.stop_etcd_service(),
            self.wait_until_db_unlocked()
        )
    }

    pub(super) fn note_has_run(&self) -> String {
        let has_run = format!("{}/has-run", self.run_dir);
        format!("touch {has_run}; {}", sync_file(&has_run))
    }

    pub(super) fn start_etcd(&self) -> HostCommands {
        let (etcd, started) = (self.etcd_shell(), self.test_started());
        let mark = format!("{}/started", self.run_dir);
        // etcd may exit right after its start. The step that waits for it reports the error.
        let check = format!(
            "{started} && {{ [ -n \"${{just_started:-}}\" ] || {{ {}; }}; }}",
            etcd.test_is_started()
        );
        // Without data and a log, etcd would begin a new cluster.
        let run = format!(
            "if ! {{ {} && {}; }}; then echo 'the new data is no longer in place' >&2; return 1; fi\n\
             touch {mark}\n{}\n{}\njust_started=1",
            self.test_swapped(),
            self.test_has_log(),
            sync_file(&mark),
            etcd.start()
        );
        // After a rollback that was interrupted, somebody else may have started the new members again.
        let undo = format!(
            "if {started} || {{ {} && {{ {}; }}; }}; then\n{}\n{}\nrm -f {mark}\nfi",
            self.test_swapped(),
            etcd.test_is_running(),
            self.stop_etcd_service(),
            self.note_has_run()
        );
        HostCommands { undo, ..self.require_disks(self.new_commands(check, run, String::new())) }
    }

    fn start_client(&self, client: &ClientService, id: &str) -> HostCommands {
        let shell = self.shell(&client.service);
        // A restarted client looks the same as before, so a file notes that the step is done.
        let done = format!("{}/{}", self.run_dir, quote(&format!("{id}.done")));
        let mut run = match client.restart {
            true => shell.restart(),
            false => shell.start(),
        };
        // The controller manager and the scheduler do not need each other, and kubelet takes
        // seconds for each. The later one's own step then only waits for it.
        let is_independent =
            |it: &&ClientService| it.ready.is_none() && self.shell(&it.service).is_stateless_pod();
        let from_this = self.clients_to_stop().skip_while(|it| it.service != client.service);
        for later in from_this.take_while(is_independent).skip(1) {
            run += &format!("\n{}", self.shell(&later.service).start());
        }
        // A kubelet may restart many times until its API server answers, so without a `ready` URL it is not waited for.
        if !client.restart || client.ready.is_some() {
            run += &format!("\n{}", shell.wait_until_up(client));
        }
        run += &format!("\ntouch {done}");
        let check = match client.restart {
            true => format!("[ -e {done} ]"),
            false => format!("[ -e {done} ] && {}", shell.test_is_started()),
        };
        let undo = match client.restart {
            true => format!("rm -f {done}"),
            false => {
                format!("if {}; then\n{}\nrm -f {done}\nfi", self.test_started(), shell.stop())
            }
        };
        self.new_commands(check, run, undo)
    }
}

/// Lists a step for each client. Clients that were stopped are started first, then those that only need a restart are restarted.
pub(super) fn start_client_steps(builders: &[&StepBuilder<'_>]) -> Vec<RunStep> {
    let mut clients: Vec<&ClientService> = Vec::new();
    for client in builders.iter().flat_map(|builder| builder.known_clients()) {
        if !clients.iter().any(|known| known.service == client.service) {
            clients.push(client);
        }
    }
    clients.sort_by_key(|client| client.restart);
    let mut steps = Vec::new();
    for client in clients {
        let name = client.service.name();
        let (verb, title) = match client.restart {
            true => ("restart", format!("Restart {name}")),
            false => ("start", format!("Start {name}")),
        };
        let mut id = format!("{verb}-{}", as_file_name(&name));
        if steps.iter().any(|step: &RunStep| step.id == id) {
            id += &format!("-{}", steps.len() + 1);
        }
        let having = builders.iter().filter_map(|builder| {
            let own = builder.known_clients().find(|own| own.service == client.service)?;
            Some(builder.start_client(own, &id))
        });
        let undo_title = (!client.restart).then(|| format!("Stop {name}"));
        steps.push(RunStep { undo_title, ..new_step(&id, &title, StepKind::Script, having) });
    }
    steps
}

/// Replaces all characters that cannot be in the name of a file, as the id of a step is one too.
fn as_file_name(name: &str) -> String {
    let allowed = |c: char| if c.is_ascii_alphanumeric() || "-_.@".contains(c) { c } else { '_' };
    name.chars().map(allowed).collect()
}
