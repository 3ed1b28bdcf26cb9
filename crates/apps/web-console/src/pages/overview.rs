//! The overview: one row for each cluster of the status report, with problems first.

use super::{audit, losses};
use crate::{
    Console, ConsoleRepository,
    cache::Cached,
    layout::{Frame, Page, render_stalled},
    link::Link,
    problem::PageError,
    scope::link_to,
    ui::{self, Tone},
};
use advice::Advice;
use axum::{extract::State, http::Uri, response::Response};
use jiff::Timestamp;
use maud::{Markup, html};
use repository::ClusterName;
use status::{ClusterStatus, StatusOptions, StatusReport, format_recovery_time, read_status};
use std::sync::Arc;

const HEADERS: [&str; 7] =
    ["Cluster", "Status", "Restorable until", "Last backup", "Verified", "Last drill", "Attention"];

/// Starts to read the report, so that it is ready when the user has opened the URL.
pub(crate) fn start_reading(console: &Arc<Console>) {
    let console = console.clone();
    tokio::spawn(async move { drop(read_report(&console).await) });
}

async fn read_report(console: &Console) -> Result<Cached<StatusReport>, PageError> {
    let sources = console.options.repositories.iter().map(|it| it.source.clone()).collect();
    let read = async |_| Ok(read_status(sources, &StatusOptions::default()).await);
    console.caches.status.get_or_previous((), read).await
}

pub(super) async fn respond(State(console): State<Arc<Console>>, uri: Uri) -> Response {
    let page = show(&console, &Link::of_request(&uri)).await;
    Frame::outside_cluster(&console).respond(page)
}

async fn show(console: &Arc<Console>, url: &Link) -> Result<Page, PageError> {
    let report = read_report(console).await?;
    let (losses, is_searching) = losses::render_recent(console, &report.value).await;
    let page = Page::new("Clusters", render(console, &report, losses, url));
    Ok(Page { is_incomplete: is_searching || report.refresh.is_some(), ..page })
}

fn render(console: &Console, cached: &Cached<StatusReport>, losses: Markup, url: &Link) -> Markup {
    let (report, name) = (&cached.value, url.query().get("name").unwrap_or_default());
    let wanted = name.trim().to_lowercase();
    let has_several = console.options.repositories.len() > 1;
    let is_wanted = |status: &&ClusterStatus| {
        describe(status).to_lowercase().contains(&wanted)
            || has_several && status.repository.to_lowercase().contains(&wanted)
    };
    let mut shown: Vec<_> = report.clusters.iter().filter(is_wanted).collect();
    shown.sort_by_key(|status| describe_verdict(status).0);
    let subtitle = html! {
        @match console.options.repositories.as_slice() {
            [only] => { (only.source.name()) }
            all => { (all.len()) " repositories" }
        }
        " · checked " (ui::ago(report.checked_at))
        @if cached.refresh.is_some() { " · refreshing…" }
    };
    let filter = html! {
        form.actions role="search" autocomplete="off" {
            input type="search" name="name" value=(name) placeholder="Filter by name"
                aria-label="Cluster name";
            button.button { "Filter" }
        }
    };
    let list = if report.clusters.is_empty() {
        ui::empty(
            "No clusters",
            html! { p { "Run " code { "lifeboat init" } " on an etcd host." } },
        )
    } else if shown.is_empty() {
        ui::empty("No cluster matches", html! { a.button href="/" { "Show all clusters" } })
    } else {
        ui::table(&HEADERS, html! { @for status in &shown { (render_row(console, status)) } })
    };
    let actions = html! { a.button href=(audit::PATH) { "Audit report" } };
    html! {
        (ui::heading("Clusters", subtitle, actions))
        (losses)
        (render_stalled(cached.refresh.as_ref()))
        (render_totals(report))
        (ui::card("Status", filter, list))
        @if !report.unconfigured.is_empty() { (render_unconfigured(console, report)) }
    }
}

fn render_unconfigured(console: &Console, report: &StatusReport) -> Markup {
    let links = html! {
        @for other in &report.unconfigured {
            @if let Some(link) = link_by_name(console, &other.repository, &other.cluster, "") {
                a.button href=(link) title=(other.repository) { (other.cluster.as_str()) }
            }
        }
    };
    let body = html! { div.pad { div.actions { (links) } } };
    ui::card("Not in the config file, so not checked", html! {}, body)
}

fn render_totals(report: &StatusReport) -> Markup {
    let all = || report.clusters.iter();
    let judged = |tone| all().filter(|status| describe_verdict(status).0 == tone).count();
    let total = |label, number: usize, tone: Tone, note| {
        let tone = if number > 0 { tone } else { Tone::Neutral };
        ui::stat(label, html! { span.toned.(tone.class()) { (ui::count(number)) } }, note)
    };
    let undrilled = all().filter(|it| it.cluster.is_some() && it.last_drill.is_none()).count();
    html! {
        dl.stats {
            (total("Not protected", judged(Tone::Bad), Tone::Bad, "need action now"))
            (total("Warnings", judged(Tone::Warning), Tone::Warning, "still restorable"))
            (total("Protected", judged(Tone::Good), Tone::Good, "without findings"))
            (total("Recovery untested", undrilled, Tone::Warning, "no drill has passed"))
        }
    }
}

fn render_row(console: &Console, status: &ClusterStatus) -> Markup {
    let link = |page| link_by_name(console, &status.repository, status.cluster.as_ref()?, page);
    let (tone, verdict) = describe_verdict(status);
    let age = |time: Option<Timestamp>| time.map_or_else(|| html! { span.muted { "–" } }, ui::ago);
    html! {
        tr {
            th scope="row" {
                @match link("") {
                    Some(link) => { a href=(link) { (describe(status)) } }
                    None => { "–" }
                }
                @if console.options.repositories.len() > 1 {
                    div.muted.small { (status.repository) }
                }
            }
            td { (ui::badge(tone, verdict)) }
            td { (age(status.restorable_until.map(|point| point.time))) }
            td { (age(status.last_backup.map(|backup| backup.finished))) }
            td { (age(status.last_verification)) }
            td {
                @if let Some((drill, link)) = status.drill.zip(link("drills")) {
                    a.bad.toned[!drill.passed] href=(link) {
                        @if !drill.passed { "Failed " }
                        (ui::ago(drill.started))
                    }
                    @if let Some(seconds) = drill.recovery_seconds.filter(|_| drill.passed) {
                        span.muted title="Recovery time" { " · " (format_recovery_time(seconds)) }
                    }
                } @else { (age(None)) }
            }
            td.wrap {
                @for finding in &status.attention {
                    div.clamp title=(finding.message) { (ui::sentence(&finding.message)) }
                    // Without a cluster, there is no other page that has the advice.
                    @if status.cluster.is_none() {
                        div.muted { (render_help(console, &status.repository, &finding.help)) }
                    }
                }
                @if status.attention.is_empty() { (age(None)) }
            }
        }
    }
}

/// The advice for a repository that cannot be read.
fn render_help(console: &Console, repository: &str, help: &Advice) -> Markup {
    let selection = find_repository(console, repository).map(|found| found.selection.clone());
    let help = help.selecting(&selection.unwrap_or_default());
    ui::sentence(&(console.options.word_advice)(&help))
}

pub(super) fn describe_verdict(status: &ClusterStatus) -> (Tone, &'static str) {
    match (status.protected, status.attention.is_empty()) {
        (false, _) => (Tone::Bad, "Not protected"),
        (true, false) => (Tone::Warning, "Warning"),
        (true, true) => (Tone::Good, "Protected"),
    }
}

fn describe(status: &ClusterStatus) -> &str {
    status.cluster.as_ref().map_or(&status.repository, |name| name.as_str())
}

fn link_by_name(
    console: &Console,
    repository: &str,
    cluster: &ClusterName,
    page: &str,
) -> Option<Link> {
    Some(link_to(find_repository(console, repository)?, cluster, page))
}

fn find_repository<'a>(console: &'a Console, name: &str) -> Option<&'a ConsoleRepository> {
    console.options.repositories.iter().find(|repository| repository.source.name() == name)
}
