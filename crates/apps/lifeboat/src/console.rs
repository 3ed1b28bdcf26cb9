//! `console`: the read-only web UI.

use crate::context::flags;
use crate::{
    context::{CommandContext, Keys, block_on},
    encryption_at_rest::EncryptionArgs,
    interrupt::Interrupt,
    output::{Format, print_result, to_json_line},
    report::{Exit, Failure, in_flags},
    selection::{BACKUP_STORE_SCHEME, remove_credentials},
    status::search_sources,
};
use advice::Selection;
use codec::Identities;
use daemon::{console::ConsoleServer, http::HttpError};
use etcd_live::one_line;
use settings::{ConsoleSettings, ServerTls};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};
use web_console::{ConsoleOptions, ConsoleRepository};

const HEADING: &str = "Server";

/// Browse backups, history and objects in a read-only web UI
///
/// Reads only the repository, so it works while etcd and Kubernetes are down.
/// Prints a URL with a random token, and runs until it is interrupted. Without
/// an identity, encrypted backups show only what their manifests contain.
///
/// Example:
///   lifeboat console --repo s3://backups/etcd --identity key.txt
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), args(flags::keys()))]
pub(crate) struct ConsoleArgs {
    /// Show the values of Secrets
    #[arg(long)]
    show_secrets: bool,

    #[command(flatten)]
    encryption: EncryptionArgs,

    /// Use the Kubernetes cluster with this etcd prefix [default: detected]
    #[arg(long, value_name = "PREFIX")]
    etcd_prefix: Option<String>,

    /// Temporary directory [default: $TMPDIR] [env: LIFEBOAT_SPOOL_DIR]
    #[arg(long, value_name = "DIR")]
    spool_dir: Option<PathBuf>,

    /// Listen address; requires TLS unless it is loopback [default: 127.0.0.1:7780, or a free port]
    #[arg(long, value_name = "IP:PORT", value_parser = parse_address, help_heading = HEADING)]
    listen: Option<SocketAddr>,

    /// Server certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_key", help_heading = HEADING)]
    tls_cert: Option<PathBuf>,

    /// Private key of the server certificate (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert", help_heading = HEADING)]
    tls_key: Option<PathBuf>,

    /// Also accept this name in the Host header, such as a proxy's; repeatable
    #[arg(long = "host", value_name = "NAME", help_heading = HEADING)]
    hosts: Vec<String>,
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text =
        text.strip_prefix("localhost:").map_or(text.to_owned(), |port| format!("127.0.0.1:{port}"));
    text.parse().map_err(|_| "expected an IP address and a port, such as 127.0.0.1:7780")
}

impl ConsoleArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        block_on(self.serve(context))
    }

    async fn serve(&self, context: &CommandContext) -> Result<(), Failure> {
        let tls = self.tls_cert.clone().zip(self.tls_key.clone());
        let settings = ConsoleSettings {
            listen: self.listen.unwrap_or_else(choose_address),
            tls: tls.map(|(cert, key)| ServerTls { cert, key }),
            hosts: self.hosts.clone(),
            ..ConsoleSettings::default()
        };
        if settings.tls.is_none() && !settings.listen.ip().is_loopback() {
            return Err(explain(HttpError::NeedsTls { address: settings.listen }));
        }
        let keyring = self.encryption.load()?.zip(self.encryption.encryption_config.as_deref());
        let options = ConsoleOptions {
            repositories: select_repositories(context).await?,
            spool_dir: context.spool_dir(self.spool_dir.as_ref())?,
            shares_spool: false,
            keyring: keyring.map(|(keyring, path)| (keyring, to_absolute(path).into())),
            etcd_prefix: self.etcd_prefix.clone(),
            show_secrets: self.show_secrets,
            word_advice: in_flags,
        };
        let interrupt = Interrupt::watch()?;
        let mut server = ConsoleServer::start(&settings, options).await.map_err(explain)?;
        let url = if is_output_in_journal(context) {
            if let Some(path) = server.store_token()? {
                stderr_line!("the console is running; its token is in {}", path.display());
            }
            server.url()
        } else {
            info_line!("the console is running; open this URL, and stop it with Ctrl-C");
            server.login_url()
        };
        print_result(&match context.format {
            Format::Json => to_json_line(&serde_json::json!({ "url": url })),
            _ => url + "\n",
        })?;
        interrupt.wait().await;
        Ok(())
    }
}

/// The repositories that `status` would check, each with its identities.
async fn select_repositories(context: &CommandContext) -> Result<Vec<ConsoleRepository>, Failure> {
    let given = context.keys.read()?;
    let settings = context.config.settings()?;
    let mut repositories = Vec::new();
    for (source, below) in search_sources(context).await? {
        let context =
            &below.clone().map_or_else(|| context.clone(), |url| context.with_repo(Some(url)));
        let section = settings.and_then(|it| it.repository(source.name()));
        let file = section.and(context.config.file());
        let (id, repo) = if let Some(section) = section {
            (section.name.clone(), section.name.clone())
        } else if below.is_some() {
            let prefix = source.name().trim_end_matches('/').rsplit('/').next().unwrap_or_default();
            (format!("repo-{prefix}"), describe_location(context))
        } else {
            // A mistyped location is reported now, and not in the browser.
            context.repository()?.open().await?;
            ("repo".to_owned(), describe_location(context))
        };
        let selection =
            select_keys(&context.keys).with("repo", [repo]).with("config", file.map(to_absolute));
        let identities = match section.filter(|_| given.is_empty()) {
            Some(section) => settings::read_identities(section).unwrap_or_else(|error| {
                warning!("repository {id} has no identity: {}", one_line(&error));
                Identities::none()
            }),
            None if given.is_empty()
                && describe_location(context).starts_with(BACKUP_STORE_SCHEME) =>
            {
                let place = context.repository()?;
                place.configured_identities().unwrap_or_else(|failure| {
                    failure.warn();
                    Identities::none()
                })
            }
            None => given.clone(),
        };
        let source = source.with_identities(&identities);
        repositories.push(ConsoleRepository { id, source, identities, selection });
    }
    Ok(repositories)
}

/// The value of `--repo`, in a form that works in another shell and directory.
fn describe_location(context: &CommandContext) -> String {
    let repo = context.repos.first().cloned().unwrap_or_default();
    if repo.contains("://") { remove_credentials(&repo) } else { to_absolute(repo.as_ref()) }
}

fn select_keys(keys: &Keys) -> Selection {
    let absolute = |files: &[PathBuf]| Vec::from_iter(files.iter().map(|file| to_absolute(file)));
    Selection::default()
        .with("identity", absolute(keys.files.all()))
        .with("passphrase-file", absolute(keys.passphrase_file.all()))
}

/// systemd sets `JOURNAL_STREAM` to the device and inode of a service's connection to the journal.
fn is_output_in_journal(context: &CommandContext) -> bool {
    let output = rustix::fs::fstat(std::io::stdout());
    let stream = output.map(|output| format!("{}:{}", output.st_dev, output.st_ino));
    stream.is_ok_and(|stream| context.variables.text("JOURNAL_STREAM") == Some(stream))
}

/// The default address, or a free port if `serve` or another console has that.
fn choose_address() -> SocketAddr {
    let default = ConsoleSettings::default().listen;
    let is_free = std::net::TcpListener::bind(default).is_ok();
    SocketAddr::new(default.ip(), if is_free { default.port() } else { 0 })
}

fn to_absolute(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy().into_owned()
}

fn explain(error: HttpError) -> Failure {
    let (exit, help) = match error {
        HttpError::NeedsTls { .. } => (
            Exit::Usage,
            "pass --tls-cert and --tls-key, or omit --listen and forward the port with `ssh -L`",
        ),
        HttpError::Listen { .. } => (Exit::Failed, "choose another address with --listen"),
        _ => (Exit::Usage, "check --tls-cert and --tls-key"),
    };
    Failure::new(exit, one_line(&error), help)
}
