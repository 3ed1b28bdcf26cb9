//! The names in the repository that a half-typed command line selects.

use crate::{
    cli::Cli,
    context::{CommandContext, CommandLine, Variables, connection::ConnectionArgs},
    report::Failure,
};
use clap::FromArgMatches;
use clap_complete::CompletionCandidate;
use repository::{Repository, listing::ListedBackup};
use std::{sync::mpsc, time::Duration};

/// The shell does not respond while it waits.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What an argument names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Repository,
    Cluster,
    Backup,
    Pin,
}

pub(super) struct Candidates {
    context: Option<CommandContext>,
}

impl Candidates {
    pub(super) fn new(words: &[String], variables: Variables) -> Self {
        Self { context: resolve_context(words, variables) }
    }

    /// A repository that fails or is slow has no candidates.
    pub(super) fn list(&self, kind: Kind, typed: &str) -> Vec<CompletionCandidate> {
        let Some(context) = self.context.clone() else { return Vec::new() };
        let (sender, receiver) = mpsc::channel();
        // A thread, because reading a file can block too.
        std::thread::spawn(move || sender.send(runtime::block_on(list_names(&context, kind))));
        let names = receiver.recv_timeout(TIMEOUT).ok().and_then(Result::ok).unwrap_or_default();
        // Longer forms of a name are offered only once the user has started to type them.
        let forms =
            names.iter().filter_map(|forms| forms.iter().find(|form| form.starts_with(typed)));
        forms.map(CompletionCandidate::new).collect()
    }
}

/// Keeps the subcommand, and the flags that select a repository or a cluster. The rest of
/// the line may not be valid yet.
fn resolve_context(words: &[String], variables: Variables) -> Option<CommandContext> {
    let mut commands = Cli::build_commands().ignore_errors(true);
    let mut command = &commands;
    let mut kept = vec!["lifeboat".to_owned()];
    let mut words = words.iter().skip(1).cloned();
    while let Some(word) = words.next() {
        if let Some(below) = command.find_subcommand(&word) {
            command = below;
            kept.push(word);
            continue;
        }
        let (flag, value) = word.split_once('=').unwrap_or((&word, ""));
        if !["--repo", "--backup", "--config", "--cluster"].contains(&flag) {
            continue;
        }
        let value = if value.is_empty() { words.next().unwrap_or_default() } else { value.into() };
        // `recover` also takes a repository with --backup.
        let flag = if flag == "--backup" { "--repo" } else { flag };
        if !value.is_empty() {
            kept.push(format!("{flag}={}", expand(&value)));
        }
    }
    let matches = commands.try_get_matches_from_mut(kept).ok()?;
    let connection = ConnectionArgs::from_arg_matches(&matches).ok()?;
    let line = CommandLine::of(&commands, &matches);
    CommandContext::resolve(&line, connection, variables).ok()
}

/// A shell passes the words as they are typed.
fn expand(word: &str) -> String {
    let word = shlex::split(word).map_or_else(|| word.to_owned(), |parts| parts.join(" "));
    match word.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) => home.join(rest).display().to_string(),
        None => word,
    }
}

/// The ways to write one name, shortest first.
type Forms = Vec<String>;

async fn list_names(context: &CommandContext, kind: Kind) -> Result<Vec<Forms>, Failure> {
    if kind == Kind::Repository {
        let config = context.config.usable_settings().or_else(|| context.config.host_settings());
        let sections = config.into_iter().flat_map(|config| &config.repositories);
        return Ok(sections.map(|section| vec![section.name.clone()]).collect());
    }
    // Listing needs no key.
    let repository = Repository::open(context.repository()?.store).await?;
    if kind == Kind::Cluster {
        let clusters = repository.clusters().await?;
        return Ok(clusters.iter().map(|cluster| vec![cluster.to_string()]).collect());
    }
    let cluster = context.select_cluster(&repository).await?;
    let pins = repository.read_pins(&cluster).await?.pins;
    let mut names: Vec<_> = pins.iter().map(|(name, _)| vec![name.to_string()]).collect();
    if kind == Kind::Backup {
        let (marks, listing) = futures::try_join!(
            repository.list_marks(&cluster),
            repository.backups_by_index(&cluster)
        )?;
        let ids = listing.backups.iter().map(ListedBackup::id);
        names.push(vec!["latest".to_owned()]);
        names.extend(marks.iter().map(|mark| vec![mark.to_string(), format!("mark:{mark}")]));
        names.extend(ids.map(|id| vec![id.to_short(), id.to_string()]));
    }
    Ok(names)
}
