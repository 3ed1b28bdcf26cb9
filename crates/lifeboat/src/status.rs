//! `status`: whether each cluster is protected.

use crate::{
    backups::{RepositoryArgs, load_settings, read_cluster_setting, report_waiting, setting},
    context::CommandContext,
    default_config,
    output::{self, Format, escape_to_one_line},
    quiet::is_quiet,
    report::{Failure, in_flags},
};
use jiff::Timestamp;
use repository::ClusterName;
use settings::{ENVIRONMENT_FILE, Span};
use status::{
    ClusterStatus, Finding, FindingKind, StatusOptions, StatusReport, StatusSource,
    format_recovery_time, read_status,
};
use std::collections::BTreeSet;

/// Show whether each cluster is protected
///
/// Prints how far each cluster can be restored, its last backup, verification and
/// drill, and what needs attention. Needs no private key and does not contact etcd.
/// With a config file, checks every configured cluster against its own settings.
/// Exits with 1 if a cluster is not protected, with 3 if the cause is damage, and
/// with 4 if a repository is unreachable.
///
/// Example:
///   lifeboat status --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StatusArgs {
    /// Cluster name; repeatable [default: all] [env: LIFEBOAT_CLUSTER]
    #[arg(long = "cluster", value_name = "NAME")]
    clusters: Vec<ClusterName>,

    /// Maximum age of the last backup [default: from the config file, else 26h]
    #[arg(long, value_name = "SPAN")]
    stale_after: Option<Span>,

    #[command(flatten)]
    repository: RepositoryArgs,
}

const HEADERS: [&str; 7] =
    ["Cluster", "Repository", "Restorable until", "Last backup", "Verified", "Drill", "Attention"];

/// How many cluster names a summary lists.
const NAMES_SHOWN_MAX: usize = 5;

impl StatusArgs {
    pub(crate) fn run(mut self, context: &CommandContext) -> Result<(), Failure> {
        if self.clusters.is_empty() {
            self.clusters.extend(read_cluster_setting()?);
        }
        let stale_after = self.stale_after.map(|span| span.0);
        let options = StatusOptions { clusters: self.clusters.clone(), stale_after };
        let report = context.block_on(async {
            Ok(read_status(select_sources(&self.repository)?, &options).await)
        })?;

        let (rows, details) = (render_rows(&report), render_details(&report));
        if context.format == Format::Json {
            output::print_result(&output::to_json_line(&report))?;
        } else if context.has_format_flag || context.format != Format::Simple {
            output::print_result(&output::render_rows(context.format, &HEADERS, &rows))?;
            stderr_text!("{details}");
        } else if !is_quiet() || !details.is_empty() {
            // Monitoring systems show the first line of stdout, and ignore stderr.
            let (summary, table) = (summarize(&report), align(rows));
            let separator = if details.is_empty() { "" } else { "\n" };
            output::print_result(&format!("{summary}\n\n{table}{separator}{details}"))?;
        }
        let mut notes = std::collections::BTreeMap::<_, Vec<_>>::new();
        for status in report.clusters.iter().filter(|_| context.format != Format::Json) {
            for note in &status.notes {
                notes
                    .entry(note)
                    .or_default()
                    .extend(status.cluster.as_ref().map(ClusterName::as_str));
            }
        }
        for (note, names) in notes {
            info_line!("note: {}: {}", list_names(names.into_iter()), escape_to_one_line(note));
        }
        if !report.unconfigured.is_empty() {
            let names = list_names(report.unconfigured.iter().map(|other| other.cluster.as_str()));
            info_line!("note: not in the config file, so not checked: {names}");
        }
        report.failure().map_or(Ok(()), |kind| {
            let error = format!("not protected: {}", list_unprotected(&report)).into();
            let lacks_credentials = default_config::are_credentials_unreadable()
                && report.clusters.iter().any(is_unreadable);
            let help = lacks_credentials.then(|| {
                format!("use sudo: the store credentials in {ENVIRONMENT_FILE} are not readable")
            });
            Err(Failure { exit: kind.into(), error, help })
        })
    }
}

/// The repository that was named, or else all of the config file.
pub(crate) fn select_sources(args: &RepositoryArgs) -> Result<Vec<StatusSource>, Failure> {
    let repo = setting(args.repo.as_deref(), "LIFEBOAT_REPO");
    if let Some(settings) = load_settings(args.config.as_deref())? {
        let sources: Vec<_> = (settings.repositories.iter())
            .filter(|each| repo.as_ref().is_none_or(|it| *it == each.name || *it == each.url))
            .map(|each| StatusSource::configured(&settings, each, report_waiting()))
            .collect();
        if !sources.is_empty() {
            return Ok(sources);
        }
    }
    Ok(vec![StatusSource::unconfigured(args.place()?.store)])
}

fn is_unreadable(status: &ClusterStatus) -> bool {
    status.find(FindingKind::RepositoryError).is_some()
}

fn summarize(report: &StatusReport) -> String {
    let names = report.clusters.iter().filter_map(|status| status.cluster.as_ref());
    match report.protected {
        true => format!("Protected: {}", list_names(names.map(ClusterName::as_str))),
        false => format!("NOT PROTECTED: {}", list_unprotected(report)),
    }
}

fn list_unprotected(report: &StatusReport) -> String {
    list_names(report.clusters.iter().filter(|status| !status.protected).map(|status| {
        status.cluster.as_ref().map_or(status.repository.as_str(), ClusterName::as_str)
    }))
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
        let kinds: Vec<_> = status.attention.iter().map(|finding| finding.kind.name()).collect();
        vec![
            status.cluster.as_ref().map_or("-".to_owned(), ToString::to_string),
            status.repository.clone(),
            age(status.restorable_until.map(|point| point.time)),
            age(status.last_backup.map(|backup| backup.finished)),
            age(status.last_verification),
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

/// Explains each finding, and what to do about it.
fn render_details(report: &StatusReport) -> String {
    let mut text = String::new();
    for status in &report.clusters {
        let place = match &status.cluster {
            Some(cluster) => format!("{cluster} in {}", status.repository),
            None => status.repository.clone(),
        };
        for Finding { severity, message, help, .. } in &status.attention {
            let label = severity.name();
            text += &escape_to_one_line(&format!("{label}: {place}: {message}"));
            text += &format!("\n  help: {}\n", in_flags(help));
        }
    }
    text
}
