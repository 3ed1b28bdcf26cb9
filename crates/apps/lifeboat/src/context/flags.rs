//! The flags that the context reads. A command lists those that it accepts.

use clap::{Arg, ArgAction, value_parser};
use repository::ClusterName;
use std::path::PathBuf;

const HEADING: &str = "Repository";

fn flag(name: &'static str, value_name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value_name).help(help).help_heading(HEADING)
}

fn file(name: &'static str, help: &'static str) -> Arg {
    flag(name, "FILE", help).value_parser(value_parser!(PathBuf))
}

/// Adds paragraphs for the man page.
pub(crate) fn with_details(flag: Arg, details: &str) -> Arg {
    let summary = flag.get_help().cloned().unwrap_or_default();
    flag.long_help(format!("{summary}\n\n{details}"))
}

pub(crate) fn repo() -> Arg {
    let help =
        "Repository: a directory, a URL, or a name from the config file [env: LIFEBOAT_REPO]";
    with_details(
        flag("repo", "URL", help),
        "file:///PATH, s3://BUCKET/PREFIX, gcs://BUCKET/PREFIX, azblob://CONTAINER/PREFIX or \
         oss://BUCKET/PREFIX. Options go in the query string, as in \
         `s3://backups/etcd?endpoint=https://s3.example.com&region=eu-1`; see \
         docs/backup/storage-backends.md. Credentials come from the provider's standard locations, \
         never from the URL.\n\n\
         k8s://NAMESPACE/NAME uses the location, credentials and key of that BackupStore, through \
         your kubeconfig.",
    )
}

pub(crate) fn config() -> Arg {
    with_details(
        file("config", "Config file that defines clusters and repositories [env: LIFEBOAT_CONFIG]"),
        "Without a repository URL or path, the default is /etc/lifeboat/lifeboat.yaml.",
    )
}

/// `--repo` and `--config`.
pub(crate) fn repository() -> [Arg; 2] {
    [repo(), config()]
}

pub(crate) fn cluster() -> Arg {
    flag("cluster", "NAME", "Cluster name, if there are several [env: LIFEBOAT_CLUSTER]")
        .value_parser(value_parser!(ClusterName))
}

/// `--cluster`, for a command that works on several.
pub(crate) fn clusters() -> Arg {
    let help = "Cluster name; repeatable [default: all] [env: LIFEBOAT_CLUSTER]";
    cluster().action(ArgAction::Append).help(help)
}

/// The flags of the keys that read encrypted backups.
pub(crate) fn keys() -> [Arg; 3] {
    let help = "Private key file (age) for encrypted backups [env: LIFEBOAT_IDENTITY]";
    let identity = with_details(
        file("identity", help).action(ArgAction::Append),
        "It also authenticates them. Without recipients, new backups and history are encrypted to \
         it. If the file has a passphrase, it is read from --passphrase-file, LIFEBOAT_PASSPHRASE \
         or a terminal prompt.",
    );
    [
        identity,
        file("passphrase-file", "Passphrase file for --identity [env: LIFEBOAT_PASSPHRASE_FILE]"),
        Arg::new("allow-unauthenticated")
            .long("allow-unauthenticated")
            .action(ArgAction::SetTrue)
            .help("Use backups and history that are not authenticated")
            .help_heading(HEADING),
    ]
}

/// The same for a command that writes backups. It hides the flag that such a command rejects.
pub(crate) fn keys_of_writer() -> [Arg; 3] {
    let [identity, passphrase_file, allow_unauthenticated] = keys();
    [identity, passphrase_file, allow_unauthenticated.hide(true)]
}
