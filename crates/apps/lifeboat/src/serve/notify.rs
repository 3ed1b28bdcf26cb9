//! `config check --notify`: sends a test message to the hooks.

use crate::{
    output::{self, Format},
    report::{Exit, Failure},
};
use etcd_live::one_line;
use settings::Settings;
use setup::{HookResult, UNIT, notify_as_service};
use std::path::Path;

pub(super) fn send(config: &Settings) -> Vec<HookResult> {
    let results = runtime::block_on(daemon::hooks::send_test(&config.hooks)).into_iter();
    let describe = |(hook, result): (_, Result<(), _>)| HookResult {
        hook,
        error: result.err().map(|error| one_line(&error)),
    };
    results.map(describe).collect()
}

pub(super) fn run(config: &Settings, file: &Path, format: Format) -> Result<(), Failure> {
    let results = notify_as_service(file).unwrap_or_else(|| Ok(send(config))).map_err(|why| {
        let message = format!("cannot send the message as {UNIT}: {why}");
        Failure::new(Exit::Failed, message, "run `lifeboat config check` to test the service")
    })?;
    if results.is_empty() {
        return Err(Failure::usage(
            format!("{} has no hook for alarms", file.display()),
            "add `hooks: [{webhook-file: FILE}]`, and write the URL to that file",
        ));
    }
    let render = |result: &HookResult| match (format, &result.error) {
        (Format::Json, _) => output::to_json_line(result),
        (_, None) => format!("hooks[{}]: the test message was delivered\n", result.hook),
        (_, Some(error)) => format!("hooks[{}]: NOT delivered: {error}\n", result.hook),
    };
    output::print_result(&results.iter().map(render).collect::<String>())?;
    if results.iter().any(|result| result.error.is_some()) {
        let help = "check the hook's URL or command, and run this again";
        return Err(Failure::new(Exit::Failed, "the test message was not delivered", help));
    }
    Ok(())
}
