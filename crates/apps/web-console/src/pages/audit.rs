//! The audit report of all clusters for a period, laid out to be printed, and as JSON.

use super::drills::render_result;
use crate::{
    Console,
    layout::{Frame, Page},
    link::Link,
    problem::{PageError, Problem},
    ui::{self, Tone},
    zone,
};
use audit::{AuditReport, ClusterReport, Outcome, Period, RPO_METHOD, Record, format_seconds};
use axum::{
    extract::State,
    http::{StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use jiff::{Timestamp, civil::Date};
use maud::{Markup, html};
use repository::drills::DrillReport;
use status::format_recovery_time;
use std::{sync::Arc, time::Duration};

pub(super) const PATH: &str = "/audit";
pub(super) const JSON_PATH: &str = "/audit.json";

/// The pause before a request for JSON looks for its result again.
const POLL: Duration = Duration::from_millis(100);

/// The requested start and end.
pub(super) type CacheKey = (Option<Timestamp>, Option<Timestamp>);

pub(super) async fn respond(State(console): State<Arc<Console>>, uri: Uri) -> Response {
    let url = Link::of_request(&uri);
    let report = read_report(&console, &url).await;
    let page = report.map(|report| Page::new("Audit report", render(&report, &url)));
    Frame::outside_cluster(&console).respond(page)
}

/// Waits for the report, because a script would take a page that is still loading for the result.
pub(super) async fn respond_with_json(State(console): State<Arc<Console>>, uri: Uri) -> Response {
    let url = Link::of_request(&uri);
    let (status, json) = loop {
        match read_report(&console, &url).await {
            Ok(report) => break (StatusCode::OK, serde_json::to_string(&*report)),
            Err(PageError::Failed(Problem { status, message, .. })) => {
                break (status, serde_json::to_string(&serde_json::json!({ "error": message })));
            }
            Err(PageError::Loading(_) | PageError::Moved(_)) => tokio::time::sleep(POLL).await,
        }
    };
    let json = json.expect("plain data is always JSON");
    (status, [(header::CONTENT_TYPE, "application/json")], json).into_response()
}

async fn read_report(console: &Console, url: &Link) -> Result<Arc<AuditReport>, PageError> {
    let start_of = |day: Date| day.to_zoned(zone::current()).map(|start| start.timestamp());
    let since = url.query().read_with("from", |text| start_of(text.parse()?))?;
    let until = url.query().read_with("to", |text| start_of(text.parse::<Date>()?.tomorrow()?))?;
    let period = Period::new(since, until, Timestamp::now())
        .map_err(|error| Problem::bad_request(error.to_string()))?;
    let repositories = console.options.repositories.iter();
    let sources = Vec::from_iter(repositories.map(|repository| repository.source.clone()));
    let read = move |_| async move { Ok(audit::read_report(&sources, &[], period).await) };
    console.caches.audit.get((since, until), read).await
}

fn render(report: &AuditReport, url: &Link) -> Markup {
    let [from, to] = ["from", "to"].map(|name| url.query().get(name));
    let json = (Link::new(JSON_PATH).with("from", from.unwrap_or_default()))
        .with("to", to.unwrap_or_default())
        .with("zone", zone::name());
    let subtitle = html! {
        "From " (ui::time(report.period.since)) " until " (ui::time(report.period.until))
        span.print-only { "Created " (zone::format_time(report.created)) }
    };
    let actions = html! {
        a.button href=(json) download="audit.json" { "JSON" }
        button.button.primary type="button" data-print { "Print" }
    };
    let period = html! {
        form.actions.screen-only autocomplete="off" {
            label.muted { "From " input type="date" name="from" value=[from]; }
            label.muted { "Until " input type="date" name="to" value=[to]; }
            button.button { "Show" }
        }
    };
    html! {
        (ui::heading("Audit report", subtitle, actions))
        @for problem in &report.problems {
            (ui::notice(Tone::Bad, "This report is incomplete", show(&problem.message)))
        }
        (ui::card("Summary", period, render_summary(report)))
        @for (index, cluster) in report.clusters.iter().enumerate() {
            div id=(format!("cluster-{index}")) { (render_cluster(cluster)) }
        }
    }
}

/// Anybody who can write to the repository can choose a stored text.
fn show(stored: &str) -> String {
    ui::text(stored.as_bytes())
}

fn show_recovery_time(seconds: Option<f64>) -> String {
    seconds.map_or("–".to_owned(), format_recovery_time)
}

fn render_summary(report: &AuditReport) -> Markup {
    let headers =
        ["Cluster", "Repository", "Achieved RPO", "Drills", "#Longest recovery", "#Records"];
    let rows = html! {
        @for (index, cluster) in report.clusters.iter().enumerate() { tr {
            th scope="row" { a href=(format!("#cluster-{index}")) { (cluster.cluster.as_str()) } }
            td.wrap { (cluster.repository) }
            td.wrap {
                span.warning.toned[cluster.rpo.seconds.is_none()] { (cluster.rpo.describe()) }
            }
            td { (cluster.describe_drills()) }
            td.number { (show_recovery_time(cluster.longest_recovery_seconds())) }
            td.number { (ui::count(cluster.records.len())) }
        } }
    };
    html! {
        @if report.clusters.is_empty() {
            (ui::empty("No clusters", html! {}))
        } @else {
            (ui::table(&headers, rows))
            div.pad { p.muted { (RPO_METHOD) } }
        }
    }
}

fn render_cluster(report: &ClusterReport) -> Markup {
    let ClusterReport { cluster, repository, rpo, drills, records } = report;
    let notable = Vec::from_iter(records.iter().filter(|record| !record.is_routine()));
    let body = html! {
        div.pad { dl.facts {
            dt { "Achieved RPO" } dd { strong { (rpo.describe()) } }
            @if let Some((worst, gap)) = rpo.worst.zip(rpo.longest_gap_seconds) {
                dt { "Worst time" } dd { (ui::time(worst.from)) " until " (ui::time(worst.until)) }
                dt { "Longest gap" } dd { (format_seconds(gap)) " without a backup or history" }
            }
            @for span in &rpo.without_evidence {
                dt { "No evidence" } dd { (ui::time(span.from)) " until " (ui::time(span.until)) }
            }
            dt { "Drills" } dd { (report.describe_drills()) }
            dt { "Records" }
            dd {
                (ui::count(records.len()))
                @if let Some(routine) = report.describe_routine() { ". " (routine) }
            }
        } }
        @if !drills.is_empty() { (render_drills(drills)) }
        @if !notable.is_empty() { (render_records(&notable)) }
    };
    ui::card(format!("{cluster} in {repository}"), html! {}, body)
}

fn render_drills(drills: &[DrillReport]) -> Markup {
    let rows = html! {
        @for drill in drills { tr {
            th scope="row" { (ui::time(drill.started)) }
            td {
                (render_result(drill.passed))
                @if let Some(failure) = &drill.failure { " " (failure.cause.summary()) }
            }
            td.number { (show_recovery_time(drill.recovery_seconds)) }
            td { (show(&drill.host)) }
        } }
    };
    ui::table(&["Drill", "Result", "#Recovery time", "Host"], rows)
}

fn render_records(records: &[&Record]) -> Markup {
    let tone = |outcome| match outcome {
        Outcome::Succeeded => Tone::Good,
        Outcome::Failed => Tone::Bad,
        _ => Tone::Warning,
    };
    let rows = html! {
        @for record in records { tr {
            th scope="row" { (ui::time(record.started)) }
            td { (show(&record.operation)) }
            td { (ui::badge(tone(record.result), record.describe_result())) }
            td { (show(&record.describe_user())) }
            td { (show(&record.host)) }
            td.wrap { (show(&record.describe_subject())) }
        } }
    };
    ui::table(&["Started", "Operation", "Result", "User", "Host", "Subject"], rows)
}
