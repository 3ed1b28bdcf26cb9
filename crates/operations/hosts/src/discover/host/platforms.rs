//! Distributions of Kubernetes that run etcd themselves, recognised by what their units and pods start.

use super::{HostReport, files::InventoryFiles};
use crate::discover::gather::HostInventory;
use crate::platform::{Installation, OtherDatastore, Platform};
use etcd_launch::{
    CommandOptions, EnvVariable, HostFiles, Launch, StaticPod, SystemdUnit, find_config_value,
};
use std::path::Path;

/// The distribution whose control plane a unit starts. It may use an external etcd.
pub(super) fn installation_of_unit(
    unit: &SystemdUnit,
    launches: &[Launch],
    files: &InventoryFiles<'_>,
    inventory: &HostInventory,
    host: &str,
) -> Option<Installation> {
    let is_platform = |launch: &Launch| matches!(launch.program_name(), "k3s" | "rke2" | "k0s");
    let launch = launches.iter().find_map(|launch| launch.find_program(files, &is_platform))?;
    let platform = Platform::by_name(launch.program_name())?;
    let is_server = |word: &String| matches!(word.as_str(), "server" | "controller");
    let words = &launch.command[launch.command.iter().position(is_server)? + 1..];
    let flag = |names: &[&str]| CommandOptions::find_last(words, names).map(str::to_owned);
    let variable = |name: &str| {
        let name = format!("{}_{name}", platform.name().to_uppercase());
        EnvVariable::find_last(&launch.variables, &name).map(|variable| variable.value.clone())
    };
    let mut found = Installation::new(platform, host);
    found.config = flag(&["c", "config"]).or(variable("CONFIG_FILE")).unwrap_or(found.config);
    // `gather.sh` prints some settings of the config file and its drop-ins.
    let config = platform.is_rancher().then_some(&found.config).and_then(|path| {
        inventory.platform_configs.get(path).or_else(|| files.request("platform", path))
    });
    let configured = |names: &[&str]| flag(names).or_else(|| find_config_value(config?, names[0]));
    let setting = |names: &[&str], name: &str| {
        configured(names).or_else(|| variable(name)).filter(|value| !value.is_empty())
    };
    found.dir = setting(platform.data_dir_flags(), "DATA_DIR").map_or(found.dir, Into::into);
    found.join = match platform {
        Platform::K0s => flag(&["token-file"]),
        _ => setting(&["server", "s"], "URL"),
    };
    let port = setting(&["supervisor-port"], "SUPERVISOR_PORT");
    let port = port.or_else(|| configured(&["https-listen-port"]));
    found.port = port.and_then(|it| it.parse().ok());
    found.has_profile =
        platform == Platform::Rke2 && setting(&["profile"], "CIS_PROFILE").is_some();
    let database = found.dir.join(if platform == Platform::K0s { "db" } else { "server/db" });
    found.has_data = found.etcd_dir().is_some_and(|dir| has(&dir, "member", files, inventory));
    if setting(&["datastore-endpoint"], "DATASTORE_ENDPOINT").is_some() && !found.has_data {
        found.other_datastore = Some(OtherDatastore::External);
    } else if has(&database, "sqlite", files, inventory) && !found.has_data {
        found.other_datastore = Some(OtherDatastore::Sqlite);
    }
    let environment = unit.environment_files().iter();
    let environment = environment.flat_map(|pattern| files.read_environment_files(pattern));
    Some(Installation {
        is_inspected: true,
        unit: unit.name.trim_end_matches(".service").to_owned(),
        program: launch.command[0].clone(),
        arguments: reset_arguments(words),
        environment_files: environment.map(|(path, _)| path).collect(),
        ..found
    })
}

/// Whether `gather.sh` has seen something in a directory. An unknown directory is requested.
fn has(dir: &Path, what: &str, files: &InventoryFiles<'_>, inventory: &HostInventory) -> bool {
    let dir = dir.display().to_string();
    let known = inventory.directories.get(&dir).or_else(|| files.request("directory", &dir));
    known.is_some_and(|properties| properties.get(what).is_some())
}

/// The unit's arguments without those that can hold a credential, or that a reset sets itself.
fn reset_arguments(words: &[String]) -> Vec<String> {
    const OMITTED: [&str; 6] = ["token", "key", "vpn-auth", "datastore", "etcd-s3", "data-dir"];
    let is_secret = |name: &str| name == "t" || name.ends_with("token") || name.ends_with("key");
    let (mut kept, mut omits, mut words) = (Vec::new(), true, words.iter());
    while let Some(word) = words.next() {
        let mut option = vec![word.clone()];
        if word.starts_with('-') {
            let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
            // `--kube-apiserver-arg NAME=VALUE` passes a flag on to a component.
            let is_passed_on = name.ends_with("-arg");
            // These values may themselves start with a dash.
            if !word.contains('=') && (is_secret(name) || is_passed_on) {
                option.extend(words.next().cloned());
            }
            let text = option.join("=");
            omits = matches!(name, "t" | "s" | "d" | "server")
                || OMITTED.iter().any(|part| name.contains(part))
                || text.contains("(redacted)")
// A unit from a backup has not been redacted.
|| text.to_lowercase().contains("passw") || (text.contains("://") && text.contains('@')) || (is_passed_on && text.to_lowercase().contains("secret="))
                || (name.starts_with("kube-") && name.ends_with("-env"))
                || (is_passed_on && text.split('=').nth(1).is_some_and(is_secret));
        }
        if !omits {
            kept.extend(option);
        }
    }
    kept
}

/// The distribution that has made a pod of etcd, if one has.
pub(super) fn platform_of_pod(pod: &StaticPod) -> Option<Platform> {
    let is_manager = |launch: &Launch| {
        let image = launch.image.as_deref().unwrap_or_default();
        launch.program_name() == "etcd-manager" || image.contains("etcd-manager")
    };
    if pod.namespace == "openshift-etcd" {
        return Some(Platform::OpenShift);
    }
    pod.containers.iter().any(|(_, launch)| is_manager(launch)).then_some(Platform::Kops)
}

/// Adds the reported distributions that no unit describes.
pub(super) fn add_other_installations(
    inventory: &HostInventory,
    files: &InventoryFiles<'_>,
    report: &mut HostReport,
) {
    for platform in report.findings.iter().filter_map(|finding| finding.platform()) {
        if report.installations.iter().any(|known| known.platform == platform) {
            continue;
        }
        let mut found = Installation::new(platform, &report.host);
        found.is_inspected = !platform.is_rancher();
        found.has_data = found.etcd_dir().is_some_and(|dir| has(&dir, "member", files, inventory));
        if platform == Platform::MicroK8s && inventory.system.get("dqlite").is_some() {
            found.other_datastore = Some(OtherDatastore::Dqlite);
        }
        let words = inventory.etcd_manifests.values().flat_map(|text| text.split_whitespace());
        let stores = words.filter_map(|word| word.split_once("--backup-store="));
        let mut stores = stores.map(|(_, store)| store.trim_matches(['"', '\'', ',', ']']));
        found.backup_store = stores.find(|store| store.ends_with("/main")).map(str::to_owned);
        report.installations.push(found);
    }
}
