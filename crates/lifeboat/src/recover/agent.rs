//! `recover agent`: what `recover` runs on a host, to ask the member there.

use crate::{
    context::block_on,
    output,
    report::{Exit, Failure},
};
use recover::{AgentAnswer, AgentQuestion, KubernetesQuestion, KubernetesReport};
use std::io::Read;

/// Query the local member with a JSON request from stdin (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct AgentArgs {}

impl AgentArgs {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut text = String::new();
        std::io::stdin().lock().read_to_string(&mut text)?;
        let question: AgentQuestion = serde_json::from_str(&text).map_err(|error| {
            Failure::new(
                Exit::Usage,
                format!("invalid agent request: {error}"),
                "this is an internal command of `lifeboat recover`",
            )
        })?;
        let answer = block_on(async {
            let Some(question) = &question.kubernetes else {
                return Ok(ask_member(&question).await);
            };
            let report = ask_api_server(question).await;
            let error = report.as_ref().err().cloned();
            Ok(AgentAnswer { kubernetes: report.ok(), error, ..AgentAnswer::default() })
        })?;
        output::print_result(&output::to_json_line(&answer))
    }
}

async fn ask_member(question: &AgentQuestion) -> AgentAnswer {
    let answer = question.answer().await;
    let exit = question.exit.as_ref().filter(|_| answer.version.is_empty());
    AgentAnswer { exit: exit.and_then(|it| doctor::find_exit(&it.service, it.since()?)), ..answer }
}

#[cfg(feature = "operator")]
async fn ask_api_server(question: &KubernetesQuestion) -> Result<KubernetesReport, String> {
    use serde_json::Value;
    struct Api(undelete::api::Client);
    impl recover::ApiServer for Api {
        async fn send(&self, path: &str, patch: Option<Value>) -> Result<Value, String> {
            self.0.get_or_patch(path, patch.as_ref()).await
        }
    }
    let client =
        undelete::api::Client::for_this_host(&question.kubeconfig, question.server.as_deref());
    question.answer(&Api(client.await.map_err(|error| error.to_string())?)).await
}

#[cfg(not(feature = "operator"))]
async fn ask_api_server(_: &KubernetesQuestion) -> Result<KubernetesReport, String> {
    Err("this build of lifeboat has no Kubernetes client".to_owned())
}
