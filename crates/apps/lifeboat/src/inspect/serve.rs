//! `lifeboat inspect serve`: keeps the read-only API of a point running.

use super::{args::ViewArgs, kubeconfig::ClientFiles};
use crate::{
    context::{CommandContext, block_on},
    interrupt::Interrupt,
    output::{Format, print_result, to_json_line},
    report::Failure,
    warnings,
};
use inspect::View;
use inspect_api::{Server, ServerOptions};
use serde_json::json;
use std::path::PathBuf;

/// The point to serve, and how.
#[derive(Debug, clap::Args)]
pub(super) struct ApiArgs {
    /// Serve Secret values instead of a placeholder; Helm needs them
    #[arg(long)]
    show_secrets: bool,

    #[command(flatten)]
    pub(super) view: ViewArgs,
}

impl ApiArgs {
    pub(super) async fn bind(&self, view: View) -> Result<Server, Failure> {
        let options = ServerOptions {
            show_secrets: self.show_secrets,
            // kubectl prints the earlier ones of a response in this form.
            warn: |text| stderr_line!("Warning: {text}"),
            on_incomplete: warnings::record,
        };
        Ok(Server::bind(view, options).await?)
    }
}

/// Serve a backup as a read-only Kubernetes API, for kubectl, k9s and Helm
///
/// Listens on 127.0.0.1 with TLS and a token for this run, writes a kubeconfig,
/// and prints the variables that select it. Runs until it is interrupted, and
/// then removes the kubeconfig.
///
/// Example:
///   lifeboat inspect serve --repo s3://backups/etcd --kubeconfig backup.yaml
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServeArgs {
    /// Write the kubeconfig to this new file [default: a temporary file]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    #[command(flatten)]
    api: ApiArgs,
}

impl ServeArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let view = self.api.view.open(context)?;
        let revision = view.revision();
        let interrupt = Interrupt::watch()?;
        block_on(async {
            let server = self.api.bind(view).await?;
            let files = ClientFiles::create(self.kubeconfig.as_deref(), &server)?;
            info_line!("serving revision {revision} read-only at {}; Ctrl-C stops", server.url());
            if !self.api.show_secrets {
                info_line!("note: Secret values are masked; Helm needs --show-secrets");
            }
            print_result(&match context.format {
                Format::Json => to_json_line(&json!({
                    "server": server.url(),
                    "revision": revision,
                    "kubeconfig": files.kubeconfig.to_string_lossy(),
                    "cache_dir": files.cache.to_string_lossy(),
                })),
                _ => {
                    let words = files.variables().map(|(name, path)| {
                        format!("{name}='{}'", path.to_string_lossy().replace('\'', r"'\''"))
                    });
                    format!("export {}\n", words.join(" "))
                }
            })?;
            tokio::spawn(server.serve());
            interrupt.wait().await;
            Ok(())
        })
    }
}
