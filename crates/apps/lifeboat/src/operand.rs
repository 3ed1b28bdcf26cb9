//! Decides whether an argument is a file or a backup, in the commands that take both.
//!
//! In `restore` and `recover`, a backup is rewritten to `--at` before the context is resolved. So
//! the commands that are printed for other hosts and for a resumed run, which repeat only flags,
//! select the same point.

use crate::{
    backups::access_without_key,
    context::{CommandContext, CommandLine, Variables},
    report::Failure,
    source_args::is_point,
};
use repository::{Repository, keep::PinName};
use std::{ffi::OsString, path::Path, time::Duration};
use tokio::time::timeout;

/// How long the repository is searched for a backup with the name of a file.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The words that have their own meaning in `log`, `diff` and `drill`.
pub(crate) const KEYWORDS: [&str; 3] = ["history", "live", "random"];

/// Whether a word is meant as a file.
pub(crate) fn is_file_name(word: &str) -> bool {
    looks_like_path(word) || Path::new(word).symlink_metadata().is_ok()
}

/// False for a pin or a mark such as `before-v1.30`.
fn looks_like_path(word: &str) -> bool {
    let extension = Path::new(word).extension().and_then(|extension| extension.to_str());
    word.contains('/') || extension.is_some_and(|text| text.starts_with(char::is_alphabetic))
}

/// The ID of the argument that is either a file or a backup.
fn find_id(line: &CommandLine<'_>) -> Option<&'static str> {
    match line.path.as_str() {
        "restore" => Some("source"),
        "recover run" | "recover plan" => Some("spec"),
        "log" => Some("member_dir"),
        "diff" => Some("against"),
        _ => None,
    }
}

/// That argument, if it is an existing path, but is written like the name of a backup.
pub(crate) fn find_bare_path<'a>(line: &CommandLine<'a>) -> Option<&'a str> {
    let word = line.values_of(find_id(line)?).next()?.to_str()?;
    let is_keyword = KEYWORDS.contains(&word);
    let is_name = word.parse::<PinName>().is_ok() && !looks_like_path(word) && !is_keyword;
    (is_name && Path::new(word).exists()).then_some(word)
}

/// Refuses an argument that is ambiguous, or that is a key, which other errors would repeat.
pub(crate) fn check(line: &CommandLine<'_>, context: &CommandContext) -> Result<(), Failure> {
    let ids = ["at", "operands", "backup"].into_iter().chain(find_id(line));
    let mut values = ids.flat_map(|id| line.values_of(id));
    if values.any(|value| userfile::holds_key(&value.to_string_lossy())) {
        let help = "save the key to a file, and pass its path to --identity";
        return Err(Failure::usage("expected a backup or a file, but the argument is a key", help));
    }
    if let Some(word) = find_backup(line, &context.variables)
        && line.values_of("at").next().is_some()
    {
        let message = format!("{word} is not a file, and --at already selects a backup");
        return Err(Failure::usage(message, "pass only one of them"));
    }
    find_bare_path(line).map_or(Ok(()), |word| refuse_if_also_backup(line, context, word))
}

fn refuse_if_also_backup(
    line: &CommandLine<'_>,
    context: &CommandContext,
    word: &str,
) -> Result<(), Failure> {
    let mut context = context.clone();
    // A command that is given a file does not fall back to the default config file.
    if !context.has_repository() && context.config.host_settings().is_some() {
        context.config = context.config.with_file(settings::DEFAULT_FILE.as_ref());
    }
    if let Some(repository) = line.values_of("backup").next() {
        context = context.with_repo(Some(repository.to_string_lossy().into_owned()));
    }
    if !context.has_repository() {
        return Ok(());
    }
    match runtime::block_on(async { timeout(SEARCH_TIMEOUT, selects_backup(&context, word)).await })
    {
        Ok(Ok(false)) => Ok(()),
        Ok(Ok(true)) => Err(Failure::usage(
            format!("{word} is ambiguous: it is a path here, and it also selects a backup"),
            format!(
                "write ./{word} for the path; for the backup, use --at {word} or another directory"
            ),
        )),
        // The file may be all that is left in an outage.
        _ => {
            stderr_line!(
                "note: using the path ./{word}; the repository could not be searched for that name"
            );
            Ok(())
        }
    }
}

async fn selects_backup(context: &CommandContext, word: &str) -> Result<bool, Failure> {
    if is_point(word) {
        return Ok(true);
    }
    let configured = context.config.settings()?.into_iter().flat_map(|file| &file.repositories);
    let mut names = context.repos.all().to_vec();
    if names.is_empty() {
        names.extend(configured.map(|section| section.name.clone()));
    }
    for name in names {
        // Names can be listed without a key.
        let repository = Repository::open(context.find_repository(Some(&name))?.store).await?;
        for cluster in repository.clusters().await? {
            let access = access_without_key(&repository, &cluster);
            if access.find_mark(word).await.is_some() || access.has_backup_named(word).await? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The operand, if it selects a backup.
pub(crate) fn find_backup<'a>(line: &CommandLine<'a>, variables: &Variables) -> Option<&'a str> {
    let id = find_id(line).filter(|id| ["source", "spec"].contains(id))?;
    let word = line.values_of(id).next()?.to_str()?;
    if is_point(word) {
        return Path::new(word).symlink_metadata().is_err().then_some(word);
    }
    let is_sheet_mode = word == "files" && line.is_on("sheet");
    let is_name = !is_file_name(word) && !is_sheet_mode && word != "-";
    (is_name && may_have_repository(line, variables)).then_some(word)
}

/// Without a repository, the useful error is that there is no such file.
fn may_have_repository(line: &CommandLine<'_>, variables: &Variables) -> bool {
    ["repo", "config", "backup"].iter().any(|id| line.values_of(id).next().is_some())
        || ["LIFEBOAT_REPO", "LIFEBOAT_CONFIG"].iter().any(|name| variables.get(name).is_some())
        || Path::new(settings::DEFAULT_FILE).exists()
}

/// The command lines that have `--at` in place of the word. There are several if a flag has the same
/// value; only the one that replaces the operand can be parsed.
pub(crate) fn list_rewritten(
    arguments: &[OsString],
    word: &str,
) -> impl Iterator<Item = Vec<OsString>> {
    let positions = (1..arguments.len()).filter(move |&position| arguments[position] == word);
    positions.map(move |position| {
        let mut rewritten = arguments.to_vec();
        rewritten[position] = format!("--at={word}").into();
        rewritten
    })
}
