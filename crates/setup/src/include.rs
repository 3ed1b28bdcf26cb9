//! Selects the files that a restore on a new machine needs besides the database.

use etcd_launch::StaticPod;
use etcd_live::TlsOptions;
use hosts::{
    discover::{
        HostEtcd,
        distribution::{below, list},
    },
    spec::Service,
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// All of `/etc/kubernetes` would be too much: it can hold sockets, audit logs, and the copies of
/// etcd's data that `kubeadm upgrade` leaves in `tmp`.
const KUBERNETES_FILES: [&str; 12] = [
    "/etc/kubernetes/pki",
    "/etc/kubernetes/ssl",
    "/etc/kubernetes/manifests",
    "/etc/kubernetes/admin.conf",
    "/etc/kubernetes/kubelet.conf",
    "/etc/kubernetes/controller-manager.conf",
    "/etc/kubernetes/scheduler.conf",
    "/etc/kubernetes/kubelet-config.yaml",
    "/var/lib/kubelet/config.yaml",
    "/var/lib/kubelet/instance-config.yaml",
    "/var/lib/kubelet/kubeadm-flags.env",
    "/var/lib/kubelet/pki",
];

const STATIC_POD_DIRS: [&str; 2] =
    ["/etc/kubernetes/manifests", "/var/lib/rancher/rke2/agent/pod-manifests"];

const CONTROL_PLANE: [&str; 3] = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"];

/// Returns the files of an etcd that no distribution manages, and of the control plane next to it.
pub(crate) fn for_etcd(
    etcd: &HostEtcd,
    tls: &TlsOptions,
    client_units: &[String],
    root: &Path,
) -> Vec<PathBuf> {
    let mut paths = Vec::from(KUBERNETES_FILES.map(PathBuf::from));
    let identity = tls.identity.iter().flat_map(|identity| [&identity.cert, &identity.key]);
    paths.extend(etcd.files.iter().chain(&tls.ca).chain(identity).cloned());
    // A directory that is dedicated to etcd's certificates also has the CA key, if the host does.
    let directory = etcd.server_certificate.as_deref().and_then(Path::parent);
    let holds_data =
        |dir: &Path| etcd.data_dir.iter().chain(&etcd.wal_dir).any(|data| data.starts_with(dir));
    let is_dedicated = |dir: &&Path| dir.iter().any(|part| part == "etcd") && !holds_data(dir);
    paths.extend(directory.filter(is_dedicated).map(Path::to_owned));
    let mut units = client_units.to_vec();
    match &etcd.service {
        Some(Service::Systemd(unit)) => units.push(unit.clone()),
        Some(Service::StaticPod(manifest)) => paths.push(manifest.clone()),
        _ => {}
    }
    for unit in units {
        let file = format!("/etc/systemd/system/{}.service", unit.trim_end_matches(".service"));
        paths.extend([format!("{file}.d").into(), file.into()]);
    }
    with_api_server_files(paths, root)
}

/// Adds the files that the control plane's flags name, such as the encryption configuration.
/// Returns the paths that exist, sorted, without those that an included directory covers.
pub(crate) fn with_api_server_files(mut paths: Vec<PathBuf>, root: &Path) -> Vec<PathBuf> {
    let named = files_of_static_pods(root).into_iter().chain(files_of_processes(root));
    paths.extend(named.filter(|path| below(root, path).is_file()));
    let mut existing = Vec::new();
    for path in paths {
        let Ok(target) = below(root, &path).canonicalize() else { continue };
        if target.is_dir() && list(&target).is_empty() {
            continue;
        }
        // A link is stored as a link, so its target is needed too.
        if below(root, &path).is_symlink() {
            existing.push(Path::new("/").join(target.strip_prefix(root).unwrap_or(&target)));
        }
        existing.push(path);
    }
    existing.sort();
    existing.dedup_by(|later, earlier| later.starts_with(earlier));
    existing
}

fn files_of_static_pods(root: &Path) -> Vec<PathBuf> {
    let manifests = STATIC_POD_DIRS.iter().flat_map(|directory| list(&below(root, directory)));
    let pods = manifests.filter_map(|path| {
        StaticPod::parse(&path.to_string_lossy(), &fs::read_to_string(&path).ok()?).ok()
    });
    let mut files = Vec::new();
    for (name, launch) in pods.flat_map(|pod| pod.containers) {
        if CONTROL_PLANE.contains(&name.as_str()) {
            files.extend(paths_in(&launch.command).filter_map(|path| launch.path_on_host(path)));
        }
    }
    files
}

/// Covers a control plane that runs outside containers, as systemd units or under k0s.
fn files_of_processes(root: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for process in list(&below(root, "/proc")) {
        let Ok(line) = fs::read_to_string(process.join("cmdline")) else { continue };
        let words: Vec<_> = line.split('\0').map(str::to_owned).collect();
        let is_control_plane =
            CONTROL_PLANE.iter().any(|name| Path::new(&words[0]).ends_with(name));
        let is_in_pod = || {
            fs::read_to_string(process.join("cgroup")).is_ok_and(|group| group.contains("kubepods"))
        };
        if is_control_plane && !is_in_pod() {
            files.extend(paths_in(&words).map(PathBuf::from));
        }
    }
    files
}

/// Returns the absolute paths that are values of flags, except for log files.
fn paths_in(command: &[String]) -> impl Iterator<Item = &str> {
    command.iter().enumerate().filter_map(|(at, word)| {
        let next = || Some((word.as_str(), command.get(at + 1)?.as_str()));
        let (flag, value) = word.split_once('=').or_else(next)?;
        let is_log = flag.ends_with("log-path") || flag.ends_with("log-file");
        (flag.starts_with("--") && value.starts_with('/') && !is_log).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const API_SERVER: &str = "
spec:
  containers:
  - name: kube-apiserver
    command:
    - kube-apiserver
    - --encryption-provider-config=/enc/keys.yaml
    - --audit-policy-file
    - /enc/policy.yaml
    - --audit-log-path=/enc/audit.log
    - --client-ca-file=/etc/kubernetes/pki/ca.crt
    volumeMounts:
    - {name: enc, mountPath: /enc}
    - {name: pki, mountPath: /etc/kubernetes/pki}
  volumes:
  - {name: enc, hostPath: {path: /opt/enc}}
  - {name: pki, hostPath: {path: /etc/kubernetes/pki}}
";

    #[test]
    fn files_named_by_the_api_server_are_included_but_logs_and_old_data_are_not() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        for (file, text) in [
            ("/etc/kubernetes/manifests/kube-apiserver.yaml", API_SERVER),
            ("/etc/kubernetes/pki/ca.crt", ""),
            ("/etc/kubernetes/tmp/kubeadm-backup-etcd/db", ""),
            ("/opt/enc/keys.v2", ""),
            ("/opt/enc/policy.yaml", ""),
            ("/opt/enc/audit.log", ""),
            ("/srv/scheduler.yaml", ""),
            ("/proc/7/cmdline", "/usr/bin/kube-scheduler\0--config=/srv/scheduler.yaml\0"),
        ] {
            fs::create_dir_all(below(&root, file).parent().unwrap()).unwrap();
            fs::write(below(&root, file), text).unwrap();
        }
        std::os::unix::fs::symlink("keys.v2", below(&root, "/opt/enc/keys.yaml")).unwrap();
        let expected = [
            "/etc/kubernetes/manifests",
            "/etc/kubernetes/pki",
            "/opt/enc/keys.v2",
            "/opt/enc/keys.yaml",
            "/opt/enc/policy.yaml",
            "/srv/scheduler.yaml",
        ];
        let found = for_etcd(&HostEtcd::default(), &TlsOptions::default(), &[], &root);
        assert_eq!(found, expected.map(PathBuf::from));
    }
}
