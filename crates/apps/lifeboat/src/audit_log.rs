//! `log` without a source: the audit records of a period, or its report.

use crate::{
    context::CommandContext,
    output::{self, Format, escape_to_one_line},
    report::{Failure, in_flags},
    status::search_sources,
};
use audit::{
    AuditReport, ClusterReport, ListedRecord, Period, Problem, RPO_METHOD, Record, format_seconds,
};
use jiff::Timestamp;
use status::format_recovery_time;
use units::Moment;

const HEADING: &str = "Audit";

/// The arguments of `log` that only the changes of keys have.
const CHANGE_ARGUMENTS: [&str; 7] =
    ["member_dir", "limit", "before", "timeline", "value", "follow", "wal_dir"];

const RECORD_HEADERS: [&str; 7] =
    ["STARTED", "CLUSTER", "USER", "HOST", "OPERATION", "RESULT", "SUBJECT"];

#[derive(Debug, clap::Args)]
#[group(multiple = true, conflicts_with_all = CHANGE_ARGUMENTS)]
pub(crate) struct AuditArgs {
    /// Print each cluster's achieved RPO and drills with its audit records
    #[arg(long, help_heading = HEADING)]
    report: bool,

    /// Start of the period, such as 2026-10-01 or 7d [default: 30 days before its end]
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    since: Option<Moment>,

    /// End of the period, which it excludes [default: now]
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    until: Option<Moment>,
}

impl AuditArgs {
    pub(crate) fn run(&self, context: &CommandContext) -> Result<(), Failure> {
        let [since, until] = [self.since, self.until].map(|time| time.map(|Moment(time)| time));
        let period = Period::new(since, until, Timestamp::now())?;
        let sources = runtime::block_on(search_sources(context))?;
        let sources: Vec<_> = sources.into_iter().map(|(source, _)| source).collect();
        let named = context.named_clusters()?;
        if self.report {
            let report = runtime::block_on(audit::read_report(&sources, &named, period));
            output::print_result(&match context.format {
                Format::Json => output::to_json_line(&report),
                format => render_report(format, &report),
            })?;
            return check_complete(report.problems);
        }
        let (records, problems) = runtime::block_on(audit::read_records(&sources, &named, period));
        output::print_result(&render_log(context.format, &records))?;
        if problems.is_empty() {
            let Period { since, until } = period;
            info_line!("audit records from {since:.0} until {until:.0}: {}", records.len());
        }
        check_complete(problems)
    }
}

/// Fails with the last problem, after a warning for each of the others.
fn check_complete(mut problems: Vec<Problem>) -> Result<(), Failure> {
    let Some(last) = problems.pop() else { return Ok(()) };
    for problem in problems {
        warning!("{}", escape_to_one_line(&problem.message));
    }
    Err(Failure::new(last.kind.into(), escape_to_one_line(&last.message), in_flags(&last.help)))
}

fn render_log(format: Format, records: &[ListedRecord]) -> String {
    let latest_first = records.iter().rev();
    if format == Format::Json {
        return latest_first.map(output::to_json_line).collect();
    }
    render_table(format, &RECORD_HEADERS, latest_first.map(|listed| list_cells(&listed.record)))
}

fn list_cells(record: &Record) -> Vec<String> {
    vec![
        format!("{:.0}", record.started),
        record.cluster.to_string(),
        record.describe_user(),
        record.host.clone(),
        record.operation.clone(),
        record.describe_result(),
        record.describe_subject(),
    ]
}

fn render_report(format: Format, report: &AuditReport) -> String {
    let Period { since, until } = report.period;
    let mut text = format!("Audit report from {since:.0} until {until:.0}\n");
    for cluster in &report.clusters {
        text += &render_cluster(format, cluster);
    }
    if report.clusters.is_empty() {
        text += "\nNo clusters found.\n";
    }
    // The output may be filed without the command's errors.
    for problem in &report.problems {
        text += &format!("\nINCOMPLETE: {}\n", escape_to_one_line(&problem.message));
    }
    text + &format!("\n{RPO_METHOD}\n")
}

fn render_cluster(format: Format, report: &ClusterReport) -> String {
    let ClusterReport { cluster, repository, rpo, drills, records } = report;
    let mut text = format!("\n{cluster} in {repository}\n  Achieved RPO  {}\n", rpo.describe());
    if let Some((worst, gap)) = rpo.worst.zip(rpo.longest_gap_seconds) {
        text += &format!("  Worst time    {:.0} until {:.0}\n", worst.from, worst.until);
        text += &format!("  Longest gap   {}\n", format_seconds(gap));
    }
    for span in &rpo.without_evidence {
        text += &format!("  No evidence   {:.0} until {:.0}\n", span.from, span.until);
    }
    text += &format!("  Drills        {}\n", report.describe_drills());
    text += &format!("  Records       {}\n", records.len());
    let drills = drills.iter().map(|drill| {
        vec![
            format!("{:.0}", drill.started),
            if drill.passed { "passed" } else { "failed" }.to_owned(),
            drill.recovery_seconds.map_or("-".to_owned(), format_recovery_time),
            drill.host.clone(),
        ]
    });
    let notable = records.iter().filter(|record| !record.is_routine());
    let parts = [
        render_table(format, &["DRILL", "RESULT", "RECOVERY TIME", "HOST"], drills),
        render_table(format, &RECORD_HEADERS, notable.map(list_cells)),
        report.describe_routine().map(|routine| routine + "\n").unwrap_or_default(),
    ];
    text.extend(parts.iter().filter(|part| !part.is_empty()).map(|part| format!("\n{part}")));
    text
}

/// Returns nothing if there are no rows. A line break in a stored text must not forge a row.
fn render_table(
    format: Format,
    headers: &[&str],
    rows: impl Iterator<Item = Vec<String>>,
) -> String {
    let escape =
        |row: Vec<String>| row.iter().map(|cell| escape_to_one_line(cell).into()).collect();
    let mut rows: Vec<Vec<String>> = rows.map(escape).collect();
    match format {
        _ if rows.is_empty() => String::new(),
        Format::Table | Format::Fields => output::render_rows(format, headers, &rows),
        Format::Simple | Format::Json => {
            rows.insert(0, headers.iter().map(ToString::to_string).collect());
            output::align_columns(&rows)
        }
    }
}
