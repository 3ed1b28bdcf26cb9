//! The sheet's shell code for an etcd that no distribution manages.
//!
//! A single member is restored on its host. For any other layout, `sh SHEET files` prepares each new
//! host, and `lifeboat recover` restores the data over SSH.

use crate::{
    cluster::LiveCluster,
    host::{LocalEtcd, Manager},
    service::run,
};
use hosts::{discover::host_of_url, quote, quote_path, spec::Service};
use settings::ClusterSettings;
use std::{
    net::{TcpStream, ToSocketAddrs},
    path::Path,
};

const FAIL: &str = r#"fail() { echo "error: $*" >&2; exit 1; }"#;

const CREATE_WORK_DIR: &str = r#"work=$(mktemp -d "$PWD/restore.XXXXXX")
trap 'rm -rf "$work"' EXIT"#;

/// Finds the address in etcd's flags, variables or config file. One that does not resolve is skipped.
const CHECK_ADDRESS: &str = r#"# Refuse the files of another host.
addresses=$(find "$work/files" -type f -exec sed -n \
  's|^[^#]*advertise.peer.urls[^/]*//\[*\([^]/ ,]*\)]*:[0-9].*|\1|Ip' {} + |
  xargs -r getent ahosts | cut -d' ' -f1 | sort -u | xargs)
[ -z "$addresses" ] || echo "$addresses" | xargs -n1 ip route get | grep -q ^local ||
  fail "the backup has the files of the host at $addresses, not of this one; nothing was changed." \
    "Use the name and address of a host on which 'lifeboat init' has run."
"#;

/// Replaced files leave their directory, because the kubelet would start a renamed manifest. An
/// encryption configuration that only adds lines has every key of the backup's, and may have a newer one.
const INSTALL_FILES: &str = r#"# Install the backup's certificates and configuration. Files that differ are moved to $old.
old=/var/backups/lifeboat-$(date +%Y%m%dT%H%M%S)
target_of() { printf /%s "$(realpath -m --relative-to="$work/files" "$work/files$1")"; }
find "$work/files" ! -type d -printf '/%P\n' | while IFS= read -r file; do
  new=$work/files$file
  if [ ! -e "$file" ] && [ ! -L "$file" ] || cmp -s "$new" "$file" 2>/dev/null; then continue; fi
  if [ -d "$new" ] && [ "$file" -ef "$(target_of "$file")" ]; then continue; fi
  if [ -f "$file" ] && grep -qs EncryptionConfiguration "$new" && ! grep -qvxFf "$file" "$new"; then
    echo "kept $file: it has all of the backup's encryption keys" >&2
    continue
  fi
  (umask 077 && mkdir -p "$old${file%/*}")
  mv -T --backup=numbered "$file" "$old$file"
  echo "replaced $file; the old file is in $old" >&2
done
tar -C "$work/files" -cf - . | tar -C / -xf - --skip-old-files
# A relative link can break below a directory that is a link on this host, such as /lib.
find "$work/files" -type l -printf '/%P\n' | while IFS= read -r file; do
  [ -e "$file" ] || ln -sfn "$(target_of "$file")" "$file"
done"#;

const STOP_CONTROL_PLANE: &str = "systemctl stop kubelet
crictl ps -q --label io.kubernetes.pod.namespace=kube-system \\
  --name '^(etcd|kube-(apiserver|controller-manager|scheduler))$' | xargs -r crictl stop >/dev/null";

const WAIT_FOR: &str = r#"wait_for() {
  end=$(($(date +%s) + ${WAIT_SECONDS:-360}))
  until "$1" >"$work/check" 2>&1; do
    [ "$(date +%s)" -lt "$end" ] || { cat "$work/check" >&2; fail "$2"; }
    sleep 1
  done
}"#;

/// Shows that `files` has run on a host, whose CA may have changed since the sheet was written.
const FILES_MARKER: &str = "/run/lifeboat-files-restored";

/// The instructions in a sheet's header, and its commands.
pub(super) struct Steps {
    pub(super) usage: String,
    pub(super) script: String,
}

/// What the commands are built from. The texts are quoted for the shell.
pub(super) struct StepInput<'a> {
    pub(super) cluster: &'a ClusterSettings,
    pub(super) etcd: &'a LocalEtcd,
    pub(super) live: &'a LiveCluster,
    pub(super) url: &'a str,
    /// The `--identity` flag, if backups are encrypted.
    pub(super) identity: &'a str,
    /// The flags that select the cluster's backups.
    pub(super) source: &'a str,
}

/// The owner of etcd's data directory, as `USER:GROUP`.
struct Owner {
    /// Numbers for the user of a container, which has no name on the host.
    names: String,
    numbers: String,
}

impl Owner {
    fn of(data_dir: &Path) -> Option<Self> {
        let owner = run("stat", &["-L", "-c", "%U:%G %u:%g", data_dir.to_str()?]).ok()?;
        let (names, numbers) = owner.trim().split_once(' ')?;
        let names = if names.contains("UNKNOWN") { numbers } else { names };
        Some(Self { names: names.to_owned(), numbers: numbers.to_owned() })
    }

    /// Backups record owners as numbers, and a package may choose others on a new host.
    fn renumber_files(&self) -> Option<String> {
        let ((user, group), (uid, gid)) =
            (self.names.split_once(':')?, self.numbers.split_once(':')?);
        let (user, group) = (quote(user), quote(group));
        (uid != "0" && self.names != self.numbers).then(|| {
            format!(
                "# etcd's user and group may have other IDs on a new host.
chown -hR --from={uid} {user} \"$work/files\"
chown -hR --from=:{gid} :{group} \"$work/files\"
"
            )
        })
    }
}

impl StepInput<'_> {
    pub(super) fn to_steps(&self) -> Steps {
        let owner = self.etcd.data_dir.as_deref().and_then(Owner::of);
        self.restore_single_member(owner.as_ref())
            .unwrap_or_else(|| self.recover_cluster(owner.as_ref()))
    }

    /// Returns none if the host's layout needs `recover`.
    fn restore_single_member(&self, owner: Option<&Owner>) -> Option<Steps> {
        let data_dir = self.etcd.data_dir.as_deref().filter(|_| self.live.members.len() == 1)?;
        let (Manager::Service(service), None) = (&self.etcd.manager, &self.etcd.wal_dir) else {
            return None;
        };
        let start = match service {
            Service::Command(commands) => commands.start.clone(),
            _ => format!("systemctl enable --now {}", self.units()?),
        };
        let (source, install, check) = (self.source, self.install_files(owner), self.check());
        let database = quote_path(&data_dir.join("member/snap/db"));
        let (data_dir, owner) = (quote_path(data_dir), quote(&owner?.names));
        let usage = "\
# On this host, or on a new one with the same name, address and packages, run as root:
#      sh recovery-sheet.txt";
        let script = format!(
            r#"{FAIL}
{CREATE_WORK_DIR}

# Restore to a temporary directory. The link keeps the revision above that of the old data.
ln -s {data_dir} "$work/data.old"
case " $* " in *' --dry-run '*) ;; *) set -- --json "$@" ;; esac
lifeboat restore {source} \
  --data-dir "$work/data" --include-to "$work/files" "$@" >"$work/result"
[ -d "$work/data" ] || {{ cat "$work/result"; exit; }} # after --dry-run
{install}

# Put the data in place and start. Old data is kept as member.~N~.
[ ! -e {database} ] || flock -w 60 {database} true || fail 'etcd is still running'
mkdir -p -m 700 {data_dir}
mv --backup=numbered "$work/data/member" {data_dir}/
chown -R {owner} {data_dir}
sync -f {data_dir}
{start}

{check}"#
        );
        Some(Steps { usage: usage.to_owned(), script })
    }

    fn recover_cluster(&self, owner: Option<&Owner>) -> Steps {
        let members = self.live.members.iter();
        let hosts = members.filter_map(|member| host_of_url(member.peer_urls.first()?));
        let hosts: Vec<_> = hosts.collect();
        let list = if hosts.is_empty() { "HOSTS".to_owned() } else { quote(&hosts.join(",")) };
        let Self { url, identity, source, .. } = self;
        let name = &self.cluster.name;
        let usage = format!(
            "\
# 1. Replace each lost host by one with the same name, address and packages. There, as root, stop
#    etcd and install that host's files. Backups have them only if `lifeboat init` has run on it.
#      sh recovery-sheet.txt files
# 2. Restore all members, from any machine with SSH access. If etcd is healthy, add --allow-healthy.
#      sh recovery-sheet.txt
#    If the other members still have quorum, do not restore. Replace the lost member instead:
#      lifeboat recover replace {name}.yaml MEMBER --cluster {name} --discover {list}
# 3. Check the cluster. Then run `lifeboat recover commit {name}`, or `rollback` to undo step 2."
        );
        let enable = self.units().map(|units| format!("systemctl enable {units}\n"));
        let files = format!(
            r#"shift
{CREATE_WORK_DIR}
lifeboat restore {source} \
  --all-members "$work/data" --include-to "$work/files" "$@" >"$work/result"
[ -d "$work/data" ] || {{ cat "$work/result"; exit; }} # after --dry-run
{}
{}touch {FILES_MARKER}
echo "This host's files are installed. Leave etcd stopped, and continue with step 2."
exit"#,
            self.install_files(owner),
            enable.unwrap_or_default(),
        );
        let discover = format!(
            "{}lifeboat recover plan {name}.yaml --cluster {name} --backup {url} \\\n  --discover {list}",
            self.check_ca(&hosts).unwrap_or_default()
        );
        let script = format!(
            r#"{FAIL}

# Step 1
if [ "${{1:-}}" = files ]; then
{}
fi

# Step 2. It fails unless all members serve the backup's data, and their clients are ready.
if [ ! -e {name}.yaml ]; then
{}
fi
lifeboat recover run {name}.yaml --backup {url}{identity} "$@""#,
            indent(&files),
            indent(&discover)
        );
        Steps { usage, script }
    }

    /// The units that start etcd and its clients.
    fn units(&self) -> Option<String> {
        match &self.etcd.manager {
            Manager::Service(Service::StaticPod(_)) => Some("kubelet".to_owned()),
            Manager::Service(Service::Systemd(unit)) => {
                let units = [unit].into_iter().chain(&self.etcd.client_units);
                Some(units.map(|unit| quote(unit)).collect::<Vec<_>>().join(" "))
            }
            _ => None,
        }
    }

    /// Stops etcd and its clients, and installs the files in `$work/files`.
    fn install_files(&self, owner: Option<&Owner>) -> String {
        let stop = |commands: &str| format!("# Stop etcd and its clients.\n{commands}");
        // The kubelet starts etcd as soon as its manifest is back, but a unit must be back to be
        // stopped.
        let steps = match &self.etcd.manager {
            Manager::Service(Service::StaticPod(_)) => {
                format!("{}\n\n{INSTALL_FILES}\nsystemctl daemon-reload", stop(STOP_CONTROL_PLANE))
            }
            Manager::Service(Service::Systemd(_)) => {
                let stop = stop(&format!("systemctl stop {}", self.units().unwrap_or_default()));
                format!("{INSTALL_FILES}\nsystemctl daemon-reload\n\n{stop}")
            }
            Manager::Service(Service::Command(commands)) => {
                format!("{}\n\n{INSTALL_FILES}", stop(&commands.stop))
            }
            _ => INSTALL_FILES.to_owned(),
        };
        // Behind NAT, a host does not have the address that it advertises.
        let has_address = self.etcd.peer_urls.first().is_some_and(|url| is_local(url));
        let parts = [
            Some("[ -d \"$work/files\" ] || mkdir \"$work/files\"\n".to_owned()),
            has_address.then(|| CHECK_ADDRESS.to_owned()),
            owner.and_then(Owner::renumber_files),
            Some(steps),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }

    /// Waits until etcd serves the restored data with its TLS settings, and the API server is ready.
    fn check(&self) -> String {
        // Unlike the status, the health check needs etcd's password, which is in no backup.
        let health = if self.cluster.user.is_some() { "" } else { "query health && " };
        let api_server = self.etcd.ready_url.as_deref().filter(|url| is_listening(url)).map(|url| {
            format!(
                r#"api_server_is_ready() {{ curl -ksS -m 5 -w '\n%{{http_code}}\n' {} | tee "$work/ready"; grep -qxE '200|401|403' "$work/ready"; }}
if command -v curl >/dev/null; then
  wait_for api_server_is_ready "kube-apiserver is not ready; see its log, then run this again"
else
  echo 'warning: kube-apiserver was not checked, because curl is not installed' >&2
fi
"#,
                quote(url)
            )
        });
        format!(
            r#"# Check that the cluster serves the restored data as before.
{WAIT_FOR}
query() {{
  lifeboat endpoint "$@" {}
}}
revision=$(sed -n 's/.*"restored_revision":\([0-9]*\).*/\1/p' "$work/result")
etcd_serves() {{ {health}[ "$(query status -w fields | sed -n 's/^"Revision" : //p')" -ge "$revision" ]; }}
wait_for etcd_serves "etcd does not serve the restored revision $revision; run 'lifeboat doctor', then run this again"
{}echo "{} is restored, and serves revision $revision.""#,
            self.connection_flags(),
            api_server.unwrap_or_default(),
            self.cluster.name
        )
    }

    /// The service's own settings are known to work, but a new host has only the included files.
    fn connection_flags(&self) -> String {
        let (tls, found) = (&self.cluster.tls, &self.etcd.tls);
        let mut files = [tls.ca.as_ref(), tls.cert.as_ref(), tls.key.as_ref()];
        let mut endpoint = self.live.endpoints.first();
        let included = || self.cluster.include.iter().chain(&self.etcd.include);
        let are_included =
            files.iter().flatten().all(|file| included().any(|path| file.starts_with(path)));
        if !are_included || tls.server_name.is_some() {
            let client = found.identity.as_ref();
            files = [found.ca.as_ref(), client.map(|it| &it.cert), client.map(|it| &it.key)];
            endpoint = self.etcd.endpoints.first();
        }
        let mut flags = Vec::from_iter(endpoint.map(|url| format!("--endpoints {}", quote(url))));
        for (flag, file) in ["--cacert", "--cert", "--key"].into_iter().zip(files) {
            flags.extend(file.map(|file| format!("{flag} {}", quote_path(file))));
        }
        flags.extend(tls.insecure_skip_verify.then(|| "--insecure-skip-tls-verify".to_owned()));
        flags.join(" \\\n    ")
    }

    /// Without this, `recover` would succeed on hosts that `kubeadm init` has given a new CA.
    fn check_ca(&self, hosts: &[String]) -> Option<String> {
        let ca = self.etcd.tls.ca.as_deref()?;
        let sum = run("sha256sum", &[ca.to_str()?]).ok()?;
        let sum = sum.trim_start_matches('\\').split(' ').next()?;
        let hosts = hosts.iter().map(|host| quote(host)).collect::<Vec<_>>().join(" ");
        let ca = quote_path(ca);
        let test = quote(&format!(
            "test -e {FILES_MARKER} ||\n  (cat {ca} || sudo -n cat {ca}) | sha256sum |\n  grep -q {sum}"
        ));
        Some(format!(
            r#"has_ca={test}
for host in {hosts}; do
  ssh -n -- "$host" "$has_ca" ||
    fail "$host is unreachable, or needs step 1: it must have this cluster's" {ca}
done
"#
        ))
    }
}

fn indent(script: &str) -> String {
    let indent = |line| format!("  {line}").trim_end().to_owned();
    script.lines().map(indent).collect::<Vec<_>>().join("\n")
}

/// Whether the URL has an address of this host, by the test that the sheet uses.
fn is_local(url: &str) -> bool {
    let addresses = host_of_url(url).and_then(|host| (host, 0).to_socket_addrs().ok());
    addresses.into_iter().flatten().any(|address| {
        let route = run("ip", &["route", "get", &address.ip().to_string()]);
        route.is_ok_and(|route| route.starts_with("local"))
    })
}

/// An API server with a `--bind-address` may not listen on the loopback address of its URL.
fn is_listening(url: &str) -> bool {
    let addresses = url::Url::parse(url).ok().and_then(|url| url.socket_addrs(|| None).ok());
    addresses.is_some_and(|addresses| TcpStream::connect(&*addresses).is_ok())
}

#[cfg(test)]
mod tests {
    use backup::include::{pack_files, unpack_files};
    use std::{fs, process::Command};

    /// The backup has only paths in a temporary directory, so nothing else is written.
    #[test]
    fn links_are_installed_on_a_host_with_another_layout_and_only_once() {
        let folder = tempfile::tempdir().unwrap();
        let work = folder.path().canonicalize().unwrap();
        let sh = |script: &str| {
            let mut sh = Command::new("sh");
            let run = sh.args(["-ec", script]).env("work", &work).current_dir(&work).output();
            let run = run.unwrap();
            assert!(run.status.success(), "{run:?}");
            String::from_utf8([run.stdout, run.stderr].concat()).unwrap()
        };
        let merged_usr = "mkdir -p host/usr/lib host/etc; cd host; ln -s usr/lib lib";
        sh(&format!(
            "{merged_usr}; mkdir -p srv/pki opt; echo ca >srv/pki/ca; echo unit >opt/unit
             ln -s \"$PWD/srv/pki\" etc/pki; ln -s \"$PWD/opt/unit\" lib/unit"
        ));
        let mut tar = Vec::new();
        pack_files(&[work.join("host/etc"), work.join("host/lib/unit")], &mut tar).unwrap();
        unpack_files(&tar[..], &work.join("files")).unwrap();
        fs::remove_dir_all(work.join("host")).unwrap();
        sh(&format!("{merged_usr}; mkdir etc/pki; echo other >etc/pki/ca"));

        let install = super::INSTALL_FILES.replace("/var/backups", "$work");
        assert_eq!(sh(&install).matches("replaced ").count(), 1);
        assert_eq!(
            sh("cd host; test -L lib; test -L etc/pki; cat etc/pki/ca lib/unit"),
            "ca\nunit\n"
        );
        assert_eq!(sh(&install), "");
    }
}
