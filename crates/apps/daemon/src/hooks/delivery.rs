//! One attempt to deliver an event to a command or a webhook.

use super::HookMessage;
use jobs::plain_command;
use reqwest::{Client, RequestBuilder, StatusCode};
use settings::Hook;
use std::{path::Path, process::Stdio, time::Duration};
use tokio::{io::AsyncWriteExt, time::timeout};
use userfile::{Secret, command::UserCommand};

/// Why a hook failed. Says neither URL nor output: both may hold secrets.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the message of each variant says what its fields are")]
pub enum HookError {
    /// It took too long, and was stopped.
    #[error("timed out")]
    Timeout,
    /// The command could not be run.
    #[error("cannot run {}", userfile::name_of(program.as_ref()))]
    Run { program: String, source: std::io::Error },
    /// The command failed.
    #[error("{program} failed with {status}")]
    Status { program: String, status: std::process::ExitStatus },
    /// A file with a URL or token cannot be read.
    #[error("cannot read {}", userfile::name_of(path))]
    File { path: std::path::PathBuf, source: std::io::Error },
    /// The request could not be sent.
    #[error("cannot reach the webhook")]
    Send { source: reqwest::Error },
    /// The receiver refused.
    #[error("the webhook returned {0}")]
    Answer(StatusCode),
}

impl HookError {
    /// Whether the receiver has rejected the message itself, so that no attempt can succeed.
    pub(super) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Answer(
                StatusCode::BAD_REQUEST
                    | StatusCode::PAYLOAD_TOO_LARGE
                    | StatusCode::UNPROCESSABLE_ENTITY
            )
        )
    }

    /// The kind of failure. Closed, so that metrics have few of them.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Timeout => "timeout",
            Self::Run { .. } => "cannot-run",
            Self::Status { .. } => "status",
            Self::File { .. } => "settings",
            Self::Send { .. } => "unreachable",
            Self::Answer(_) => "refused",
        }
    }
}

pub(super) async fn run_hook(hook: &Hook, event: &HookMessage) -> Result<(), HookError> {
    let json = event.to_json();
    match (&hook.command[..], &hook.webhook_file) {
        ([program, arguments @ ..], _) => {
            run_command(program, arguments, event, &json, hook.timeout.0).await
        }
        ([], Some(file)) => {
            let called = timeout(hook.timeout.0, call_webhook(hook, file, json)).await;
            called.unwrap_or(Err(HookError::Timeout))
        }
        ([], None) => Ok(()),
    }
}

async fn run_command(
    program: &str,
    arguments: &[String],
    event: &HookMessage,
    json: &[u8],
    limit: Duration,
) -> Result<(), HookError> {
    let run = |source| HookError::Run { program: program.to_owned(), source };
    let mut command = plain_command(program, arguments);
    command.envs(event.variables()).stdin(Stdio::piped()).stderr(Stdio::null());
    let mut child = UserCommand::spawn(&mut command).map_err(run)?;
    let exit = async {
        if let Some(mut input) = child.take_pipes().0 {
            // A command that does not read its input is no failure; its status tells.
            let _ = input.write_all(json).await;
        }
        child.wait().await
    };
    let Ok(status) = timeout(limit, exit).await else {
        child.end().await;
        return Err(HookError::Timeout);
    };
    let status = status.map_err(run)?;
    if !status.success() {
        return Err(HookError::Status { program: program.to_owned(), status });
    }
    Ok(())
}

async fn call_webhook(hook: &Hook, file: &Path, json: Vec<u8>) -> Result<(), HookError> {
    let url = read_secret(file)?;
    let mut request =
        build_client()?.post(url.reveal()).header("content-type", "application/json").body(json);
    if let Some(file) = &hook.bearer_file {
        request = request.bearer_auth(read_secret(file)?.reveal());
    }
    send(request).await
}

pub(crate) fn read_secret(path: &Path) -> Result<Secret, HookError> {
    Secret::read(path).map_err(|source| HookError::File { path: path.to_owned(), source })
}

/// A redirect is not followed, because it could take a token to another host.
pub(crate) fn build_client() -> Result<Client, HookError> {
    Client::builder()
        .tls_backend_preconfigured(crate::tls::client_config())
        .redirect(reqwest::redirect::Policy::none())
        .build()
        .map_err(hide_url)
}

pub(crate) async fn send(request: RequestBuilder) -> Result<(), HookError> {
    let status = request.send().await.map_err(hide_url)?.status();
    if status.is_success() { Ok(()) } else { Err(HookError::Answer(status)) }
}

fn hide_url(error: reqwest::Error) -> HookError {
    HookError::Send { source: error.without_url() }
}
