//! `recover agent`: what `recover` runs on a host, to ask the member there.

use crate::{
    context::CommandContext,
    output,
    report::{Exit, Failure},
};
use recover::AgentQuestion;
use std::io::Read;

/// Query the local member with a JSON request from stdin (internal)
#[derive(Debug, clap::Args)]
pub(crate) struct AgentArgs {}

impl AgentArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let mut text = String::new();
        std::io::stdin().lock().read_to_string(&mut text)?;
        let question: AgentQuestion = serde_json::from_str(&text).map_err(|error| {
            Failure::new(
                Exit::Usage,
                format!("invalid agent request: {error}"),
                "this is an internal command of `lifeboat recover`",
            )
        })?;
        let answer = context.block_on(async { Ok(question.answer().await) })?;
        output::print_result(&output::to_json_line(&answer))
    }
}
