//! Lets `restore` and `recover` take a backup as their operand, where they also take a file.
//!
//! The operand is rewritten to `--at` before the context is resolved. So the commands that are
//! printed for other hosts and for a resumed run, which repeat only flags, select the same point.

use crate::{
    context::{CommandLine, Variables},
    source_args::is_point,
};
use std::{ffi::OsString, path::Path};

/// Whether a word is meant as a file, and not as a pin or a mark such as `before-v1.30`.
pub(crate) fn is_file_name(word: &str) -> bool {
    let path = Path::new(word);
    let extension = path.extension().and_then(|extension| extension.to_str());
    let has_extension = extension.is_some_and(|text| text.starts_with(char::is_alphabetic));
    word.contains('/') || has_extension || path.symlink_metadata().is_ok()
}

/// The operand, if it selects a backup.
pub(crate) fn find_backup<'a>(line: &CommandLine<'a>, variables: &Variables) -> Option<&'a str> {
    let id = match line.path.as_str() {
        "restore" => "source",
        "recover run" | "recover plan" => "spec",
        _ => return None,
    };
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
