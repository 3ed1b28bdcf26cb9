//! `status`: whether each cluster is protected.

mod checks;

use crate::context::flags;
use crate::{
    colour::Tone,
    context::{CommandContext, block_on, report_waiting},
    output::{self, Format, escape_to_one_line},
    permissions::{find_denied_path, is_denied},
    quiet::is_quiet,
    report::{Exit, Failure, in_flags},
    selection::{BACKUP_STORE_SCHEME, remove_credentials, selection},
};
use advice::Selection;
use codec::TagKeys;
use jiff::Timestamp;
use repository::ClusterName;
use repository::lineage::LineRow;
use settings::{DEFAULT_FILE, Span, join_store_url};
use status::{
    ClusterStatus, Finding, FindingKind, Lag, StatusOptions, StatusReport, StatusSource,
    format_recovery_time, read_status,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// Show whether each cluster is protected
///
/// Prints what a restore would lose now, the last backup, verification and drill,
/// and what needs attention. Needs a key only to authenticate. With a config file
/// or --endpoints, compares each running cluster with its backups; otherwise uses
/// the writers' reports. Exits with 1 if a cluster is not protected, with 3 if
/// the cause is damage, and with 4 if a repository is unreachable.
///
/// Example:
///   lifeboat status --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()), args(flags::keys()))]
pub(crate) struct StatusArgs {
    /// Maximum age of the last backup [default: from the config file, else 26h]
    #[arg(long, value_name = "SPAN")]
    stale_after: Option<Span>,

    /// Also show each check, with its evidence
    #[arg(long, short = 'v')]
    verbose: bool,
}

const HEADERS: [&str; 7] =
    ["Cluster", "Repository", "Restorable until", "Last backup", "Verified", "Drill", "Attention"];

/// How many cluster names a summary lists.
const NAMES_SHOWN_MAX: usize = 5;

impl StatusArgs {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let stale_after = self.stale_after.map(|span| span.0);
        let options = StatusOptions { clusters: context.named_clusters()?, stale_after };
        let report = block_on(async {
            let found = search_sources(context).await?;
            let locations: BTreeMap<_, _> = (found.iter())
                .filter_map(|(source, url)| {
                    Some((source.name().to_owned(), remove_credentials(url.as_ref()?)))
                })
                .collect();
            let mut sources: Vec<_> = found.into_iter().map(|(source, _)| source).collect();
            let names_etcd = context.connection.names_endpoints();
            if names_etcd {
                let login = context.connection.connect_options()?;
                let endpoints = context.connection.endpoints()?;
                let compare =
                    |source: StatusSource| source.with_etcd(login.clone(), endpoints.clone());
                sources = sources.into_iter().map(compare).collect();
            }
            let has_several = sources.len() > 1;
            let mut report = read_status(sources, &options).await;
            let names = report.clusters.iter().filter_map(|status| status.cluster.as_ref());
            if names_etcd && BTreeSet::from_iter(names).len() > 1 {
                let message = "--endpoints names one cluster, but the repository has several";
                return Err(Failure::new(Exit::Usage, message, "pass --cluster NAME"));
            }
            let outdated = context.config.file().and_then(status::find_outdated_daemon);
            for status in &mut report.clusters {
                status.attention.extend(outdated.clone());
                let repo =
                    locations.get(&status.repository).or(has_several.then_some(&status.repository));
                let own = Selection::default()
                    .with("repo", repo)
                    .with("cluster", status.cluster.as_ref().map(ClusterName::as_str))
                    .or(&selection());
                status.attention.iter_mut().for_each(|it| it.help = it.help.selecting(&own));
            }
            Ok(report)
        })?;

        let denied = find_denied(context, &report);
        let rows = render_rows(&report);
        let mut details = render_details(&report);
        if self.verbose {
            details = checks::render(&report) + &details;
        }
        if context.format == Format::Json {
            output::print_result(&output::to_json_line(&report))?;
        } else if context.has_format_flag || context.format != Format::Simple {
            output::print_result(&output::render_rows(context.format, &HEADERS, &rows))?;
            stderr_text!("{details}");
        } else if !is_quiet() || !details.is_empty() {
            // Monitoring systems show the first line of stdout, and ignore stderr.
            let config = context.config.usable_settings();
            let has_own_clusters = config.is_some_and(|config| !config.is_watching());
            let summary = summarize(&report, &denied);
            let table = align(rows) + &render_lag(&report, has_own_clusters);
            let separator = if details.is_empty() { "" } else { "\n" };
            let rest = format!("\n\n{table}{separator}{details}");
            output::print_verdict(Tone::of_verdict(report.protected), &summary, &rest)?;
        }
        let mut notes = std::collections::BTreeMap::<_, Vec<_>>::new();
        for status in report.clusters.iter().filter(|_| context.format != Format::Json) {
            let unchecked = checks::note_unchecked(status).filter(|_| !self.verbose);
            for note in status.notes.iter().cloned().chain(unchecked) {
                notes
                    .entry(note)
                    .or_default()
                    .extend(status.cluster.as_ref().map(ClusterName::as_str));
            }
        }
        for (note, names) in notes {
            info_line!("note: {}: {}", list_names(names.into_iter()), escape_to_one_line(&note));
        }
        if !report.unconfigured.is_empty() {
            let names = list_names(report.unconfigured.iter().map(|other| other.cluster.as_str()));
            info_line!("note: not in the config file, so not checked: {names}");
        }
        report.failure().map_or(Ok(()), |kind| {
            let error =
                describe_failure(&report, &denied, ["not protected", "cannot check"]).into();
            let help = (!denied.is_empty()).then(|| "run the command with sudo".to_owned());
            Err(Failure { exit: kind.into(), error, help })
        })
    }
}

/// Like [`select_sources`], but a URL also selects the repositories under its prefixes. Each of
/// those comes with its own URL.
pub(crate) async fn search_sources(
    context: &CommandContext,
) -> Result<Vec<(StatusSource, Option<String>)>, Failure> {
    let mut sources = select_sources(context)?;
    let is_configured = |source: &StatusSource| {
        context
            .config
            .usable_settings()
            .is_some_and(|config| config.repository(source.name()).is_some())
    };
    let url = context.repos.first().filter(|url| !url.starts_with(BACKUP_STORE_SCHEME));
    let mut prefixes = BTreeSet::new();
    if let ([root], Some(_)) = (&mut sources[..], url)
        && !is_configured(root)
    {
        let named = context.named_clusters()?;
        let found = root.search().await.into_iter();
        let wanted = found.filter(|found| named.is_empty() || named.contains(&found.name));
        prefixes.extend(wanted.map(|found| found.prefix));
    }
    if !prefixes.is_empty() && !prefixes.contains(&None) {
        sources.clear();
    }
    let mut sources: Vec<_> = sources.into_iter().map(|source| (source, None)).collect();
    for below in prefixes.iter().flatten().filter_map(|prefix| Some(join_store_url(url?, prefix))) {
        let own = select_sources(&context.with_repo(Some(below.clone())))?;
        sources.extend(own.into_iter().map(|source| (source, Some(below.clone()))));
    }
    Ok(sources)
}

/// The repository that was named, or else all of the config file.
fn select_sources(context: &CommandContext) -> Result<Vec<StatusSource>, Failure> {
    let given = match context.keys.read() {
        Err(failure) if context.keys.files.has_flag() => return Err(failure),
        read => read.unwrap_or_default(),
    };
    let repo = context.repos.first().cloned();
    if let Some(settings) = context.config.settings()? {
        let sources: Vec<_> = (settings.repositories.iter())
            .filter(|each| repo.as_ref().is_none_or(|it| *it == each.name || *it == each.url))
            .map(|each| StatusSource::configured(settings, each, report_waiting()))
            .map(|source| source.with_keys(TagKeys::of(&given)).with_identities(&given))
            .collect();
        if !sources.is_empty() {
            return Ok(sources);
        }
    }
    // The name of a configured repository must not be taken for a directory that does not exist.
    let is_name = repo.is_some_and(|repo| !repo.contains(['/', '.']) && !Path::new(&repo).exists());
    let may_use_default = !context.config.has_flag() && context.config.may_use_default();
    if is_name && may_use_default && is_denied(Path::new(DEFAULT_FILE)) {
        context.config.default_settings()?;
    }
    let place = context.repository()?;
    let keys = place.tag_keys()?;
    Ok(vec![StatusSource::unconfigured(place.store).with_keys(keys).with_identities(&given)])
}

/// For each repository that could not be checked for lack of a permission, the path that needs it.
type DeniedPaths<'a> = BTreeMap<&'a str, PathBuf>;

fn find_denied<'a>(context: &CommandContext, report: &'a StatusReport) -> DeniedPaths<'a> {
    let failed = report.clusters.iter().filter(|it| !it.protected && is_unreadable(it));
    let names: BTreeSet<_> = failed.map(|status| status.repository.as_str()).collect();
    if names.is_empty() {
        return DeniedPaths::new();
    }
    let settings = context.config.usable_settings();
    let find = |name| {
        let configured = settings.and_then(|settings| settings.repository(name));
        Some((
            name,
            find_denied_path(&context.config, configured.map_or(name, |it| &it.url), configured)?,
        ))
    };
    names.into_iter().filter_map(find).collect()
}

fn is_unreadable(status: &ClusterStatus) -> bool {
    status.find(FindingKind::RepositoryError).is_some()
}

fn summarize(report: &StatusReport, denied: &DeniedPaths<'_>) -> String {
    let names = report.clusters.iter().filter_map(|status| status.cluster.as_ref());
    match report.protected {
        true => format!("Protected: {}", list_names(names.map(ClusterName::as_str))),
        false => describe_failure(report, denied, ["NOT PROTECTED", "UNKNOWN"]),
    }
}

/// Names the clusters that are not protected, and those that this user may not check.
fn describe_failure(
    report: &StatusReport,
    denied: &DeniedPaths<'_>,
    [unprotected_label, unknown_label]: [&str; 2],
) -> String {
    let failed = report.clusters.iter().filter(|status| !status.protected);
    let (unknown, unprotected): (Vec<_>, Vec<_>) =
        failed.partition(|status| denied.contains_key(status.repository.as_str()));
    let list = |statuses: &[&ClusterStatus]| {
        list_names(statuses.iter().map(|status| {
            status.cluster.as_ref().map_or(status.repository.as_str(), ClusterName::as_str)
        }))
    };
    let mut parts = Vec::new();
    if !unprotected.is_empty() || unknown.is_empty() {
        parts.push(format!("{unprotected_label}: {}", list(&unprotected)));
    }
    if !unknown.is_empty() {
        let paths: Vec<_> = denied.values().map(|path| userfile::name_of(path)).collect();
        let paths = list_names(paths.iter().map(String::as_str));
        parts.push(format!("{unknown_label}: {} (no permission to read {paths})", list(&unknown)));
    }
    parts.join("; ")
}

fn list_names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    match names.split_at_checked(NAMES_SHOWN_MAX) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

fn render_rows(report: &StatusReport) -> Vec<Vec<String>> {
    let row = |status: &ClusterStatus| {
        let absent = if is_unreadable(status) { "unknown" } else { "none" };
        let age = |time: Option<Timestamp>| {
            time.map_or(absent.to_owned(), |time| units::ago(time, report.checked_at))
        };
        let drill = match status.drill {
            Some(drill) => match (age(Some(drill.started)), drill.passed, drill.recovery_seconds) {
                (age, false, _) => format!("failed {age}"),
                (age, true, Some(seconds)) => format!("{age} ({})", format_recovery_time(seconds)),
                (age, true, None) => age,
            },
            None if status.find(FindingKind::DrillUnreadable).is_some() => "unknown".to_owned(),
            None => age(None),
        };
        let mut kinds: Vec<_> =
            status.attention.iter().map(|finding| finding.kind.name()).collect();
        kinds.dedup();
        vec![
            status.cluster.as_ref().map_or("-".to_owned(), ToString::to_string),
            status.repository.clone(),
            age(status.restorable_until.map(|point| point.time)),
            age(status.last_backup.map(|backup| backup.finished)),
            match (status.last_verification, status.last_backup) {
                // Every backup is verified before it is stored.
                (None, Some(_)) => "at creation".to_owned(),
                (time, _) => age(time),
            },
            drill,
            if kinds.is_empty() { "-".to_owned() } else { kinds.join(" ") },
        ]
    };
    report.clusters.iter().map(row).collect()
}

/// Draws the rows without borders. The repository is omitted if all rows have the same.
fn align(mut rows: Vec<Vec<String>>) -> String {
    let has_one_repository = rows.iter().all(|row| row[1] == rows[0][1]);
    rows.insert(0, HEADERS.map(str::to_uppercase).into());
    let mut lines = vec![String::new(); rows.len()];
    for column in (0..HEADERS.len()).filter(|column| *column != 1 || !has_one_repository) {
        let cells: Vec<_> = rows.iter().map(|row| escape_to_one_line(&row[column])).collect();
        let width = cells.iter().map(|cell| cell.chars().count()).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!("{cell:<width$}  ");
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// Says what a restore would lose, for the clusters that would lose the most.
///
/// Only a config file with `clusters` shows that one name in two repositories is one cluster.
fn render_lag(report: &StatusReport, has_own_clusters: bool) -> String {
    let mut least = BTreeMap::<_, (Lag, &str)>::new();
    for status in &report.clusters {
        let Some((name, lag)) = status.cluster.as_ref().zip(status.lag) else { continue };
        let place = (!has_own_clusters).then_some(&status.repository);
        let own = (lag, status.repository.as_str());
        // A recovery takes the repository that has the most.
        let known = least.entry((name, place)).or_insert(own);
        *known = std::cmp::min_by_key(*known, own, |(lag, _)| lag.seconds);
    }
    let mut lags: Vec<_> = least.iter().collect();
    lags.sort_by_key(|(_, (lag, _))| Reverse(lag.seconds));
    let lines =
        lags.iter().take(NAMES_SHOWN_MAX).map(|((name, _), (lag, repository))| {
            match least.keys().filter(|(other, _)| other == name).count() {
                1 => format!("{name}: {lag}\n"),
                _ => format!("{name} in {}: {lag}\n", escape_to_one_line(repository)),
            }
        });
    if lags.is_empty() { String::new() } else { format!("\n{}", lines.collect::<String>()) }
}

/// Explains each finding, and what to do about it.
fn render_details(report: &StatusReport) -> String {
    let mut text = String::new();
    for status in &report.clusters {
        let place = match &status.cluster {
            Some(cluster) => format!("{cluster} in {}", status.repository),
            None => status.repository.clone(),
        };
        let mut lines = Some(&status.lines).filter(|lines| !lines.is_empty());
        for finding @ Finding { severity, message, help, .. } in &status.attention {
            let label = severity.name();
            text += &escape_to_one_line(&format!("{label}: {place}: {message}"));
            if let Some(rows) = lines.take_if(|_| finding.is_about_lines()) {
                for row in LineRow::format_table(rows, false, report.checked_at) {
                    text += &format!("\n    {row}");
                }
            }
            text += &format!("\n  help: {}\n", in_flags(help));
        }
    }
    text
}
