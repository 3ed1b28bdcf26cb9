//! The commands that restore a point or a version.

use super::search::State;
use crate::{scope::Scope, ui};
use history::RestorePoint;
use inspect::{InspectError, ObjectName, View};
use maud::{Markup, html};
use source::RepositoryPoint;

/// Appends the console's encryption configuration to the words of a command.
fn with_keyring<'a>(scope: &'a Scope, words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let path = scope.console.options.keyring.iter().map(|(_, path)| path.as_os_str());
    let flag = path.flat_map(|path| [b"--encryption-config", path.as_encoded_bytes()]);
    words.iter().copied().chain(flag).collect()
}

/// Completes the arguments of an accident, which are quoted already.
pub(super) fn undelete_command(scope: &Scope, arguments: &str) -> String {
    object_command(scope, &format!("undelete {arguments}"))
}

/// Completes a command that reads objects. Its words are quoted already.
pub(super) fn object_command(scope: &Scope, command: &str) -> String {
    let prefix = scope.console.options.etcd_prefix.iter();
    let words: Vec<_> =
        prefix.flat_map(|it| ["--etcd-prefix", it.as_str()]).map(str::as_bytes).collect();
    let flags = scope.command(with_keyring(scope, &words));
    flags.replacen("lifeboat", &format!("lifeboat {command}"), 1)
}

pub(super) fn render_restore(scope: &Scope, at: &RestorePoint, point: &RepositoryPoint) -> Markup {
    let at = at.to_string();
    let needs_identity = point.check_decryptable().is_err();
    let identity = if needs_identity { " --identity IDENTITY_FILE" } else { "" };
    let has_members = !point.chosen.backup.manifest.etcd.members.is_empty();
    let target = if has_members { "--all-members" } else { "--data-dir" };
    let restore = ["restore", target, "restored", "--at", &at].map(str::as_bytes);
    let recover = ["recover", "run", "CLUSTER.yaml", "--at", &at].map(str::as_bytes);
    let restore = scope.command(with_keyring(scope, &restore)) + identity;
    let recover = scope.command_with("--backup-cluster", with_keyring(scope, &recover)) + identity;
    html! {
        div.pad {
            p {
                strong { "Only deleted objects. " }
                "These need no restore: "
                a href=(scope.link("objects").with("state", "deleted")) { "undelete them" }
                ", and keep all other changes."
            }
            p {
                strong { "To a directory. " }
                "Writes new etcd data to " code { "./restored" }
                ". The running cluster is not changed."
            }
            (ui::command(&restore))
            p {
                strong { "To the cluster's hosts. " }
                "Rolls the whole cluster back over SSH, after you confirm the plan. Replace "
                code { "CLUSTER.yaml" } " with your cluster file; "
                code { "lifeboat recover plan --discover" } " generates one."
            }
            (ui::command(&recover))
            @if needs_identity {
                p.muted {
                    "Replace " code { "IDENTITY_FILE" }
                    " with the private key file that decrypts this backup."
                }
            }
        }
    }
}

/// One version of a key.
pub(super) struct Undelete<'a> {
    pub(super) view: &'a View,
    pub(super) key: &'a [u8],
    pub(super) object: Option<&'a ObjectName>,
    /// A point that has the version.
    pub(super) at: &'a RestorePoint,
    pub(super) state: Option<State>,
    /// Whether `inspect get` prints the stored bytes, and not a decoded or masked object.
    pub(super) is_plain: bool,
    /// Whether the version is encrypted at rest with a key that the console does not have.
    pub(super) lacks_key: bool,
}

impl Undelete<'_> {
    pub(super) fn render(&self, scope: &Scope) -> Markup {
        let (at, exists) = (self.at.to_string(), self.view.keys().get(self.key).is_some());
        let Some(object) = self.object else { return self.render_plain(scope, &at, exists) };
        let target = format!("{}/{}", object.resource, object.name);
        let mut words = vec!["undelete", &target];
        words.extend(object.namespace.iter().flat_map(|name| ["--namespace", name]));
        let mut flags = vec!["--at", &at];
        flags.extend(exists.then_some("--replace"));
        if self.lacks_key && scope.console.options.keyring.is_none() {
            flags.extend(["--encryption-config", "ENCRYPTION_CONFIG_FILE"]);
        }
        let command = |flags: &[&str]| ui::command(&self.command(scope, &[&words, flags].concat()));
        html! {
            // The record of an uninstalled Helm release has no deletion to cancel.
            @if self.state == Some(State::Terminating) && object.release().is_none() {
                p {
                    "If the object is still terminating, first cancel its deletion. "
                    "This writes directly to etcd, so add your connection flags."
                }
                (command(&["--stuck"]))
            }
            p {
                @if exists {
                    "Overwrites the object with this version"
                } @else {
                    "Recreates the object"
                }
                @if object.is_container() { ", together with its contents," }
                " in the cluster of your current kubeconfig context. "
                "It prints a plan and asks first."
                @if exists {
                    " Existing claims, volumes, CRDs, Jobs and Pods are never overwritten."
                }
            }
            (command(&flags))
            @if self.lacks_key {
                p.muted {
                    "The value of " code { "--encryption-config" }
                    " must be a file that has this version's encryption key."
                }
            }
        }
    }

    fn render_plain(&self, scope: &Scope, at: &str, exists: bool) -> Markup {
        if self.key.contains(&0) {
            return html! { p {
                "A command line cannot contain this key's NUL byte. Select it by its start, with "
                code { "lifeboat undelete --raw --prefix PREFIX --at " (at) } "."
            } };
        }
        let separator = if self.key.starts_with(b"-") { "-- " } else { "" };
        let key = format!("{separator}{}", hosts::quote_bytes(self.key));
        let get = self.command(scope, &["inspect", "get", "--at", at]);
        html! {
            @if exists && !self.is_plain {
                p {
                    "This key holds a Kubernetes object outside the cluster's etcd prefix. "
                    "To restore it, start the console with that object's "
                    code { "--etcd-prefix" } "."
                }
            } @else if exists {
                p {
                    "Overwrites the key with this value, without asking. "
                    "Add your connection flags to " code { "etcdctl" } "."
                }
                (ui::command(&inspect::format_put_command(&get, &format!("etcdctl put {key}"))))
            } @else {
                @let undelete = self.command(scope, &["undelete", "--raw", "--at", at]);
                p {
                    "Recreates the key directly in etcd, after you confirm the plan. "
                    "Add " code { "--endpoints" } " and your other connection flags."
                }
                (ui::command(&format!("{undelete} {key}")))
            }
        }
    }

    fn command(&self, scope: &Scope, words: &[&str]) -> String {
        let prefix = match self.view.catalog() {
            Err(InspectError::SeveralPrefixes(prefixes)) => {
                let own = prefixes
                    .into_iter()
                    .filter(|it| self.key.starts_with(format!("{it}/").as_bytes()));
                own.max_by_key(String::len)
            }
            _ => scope.console.options.etcd_prefix.clone(),
        };
        let prefix = prefix.iter().flat_map(|prefix| ["--etcd-prefix", prefix]);
        let words: Vec<_> = words.iter().copied().chain(prefix).map(str::as_bytes).collect();
        scope.command(with_keyring(scope, &words))
    }
}
