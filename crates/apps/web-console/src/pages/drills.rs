//! The drill reports of a cluster, with all their steps.

use crate::{
    layout::Page,
    link::Link,
    problem::{PageError, Problem},
    scope::{Scope, ScopeKey},
    ui::{self, Pager, Tone},
    zone,
};
use futures::{StreamExt, stream};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use maud::{Markup, html};
use repository::drills::{DrillId, DrillReport};
use status::format_recovery_time;
use units::humanize_bytes;

/// Enough for a year of weekly drills, or a quarter of daily ones.
const REPORTS_PER_PAGE: usize = 100;

/// The reports that a URL selects.
pub(super) struct Selected {
    /// All of them, latest first.
    ids: Vec<DrillId>,
    /// Those of the requested page.
    reports: Vec<(DrillId, Result<DrillReport, Problem>)>,
    pager: Pager,
}

/// The scope, and the URL with the time zone.
pub(super) type CacheKey = (ScopeKey, String);

async fn select(scope: Scope, zone: TimeZone) -> Result<Selected, Problem> {
    let (query, pager) = (scope.query(), Pager::new(&scope.url, REPORTS_PER_PAGE)?);
    let days = query.read("from")?.unwrap_or(Date::MIN)..=query.read("to")?.unwrap_or(Date::MAX);
    let only = query.read::<DrillId>("report")?;
    let repository = scope.open_repository().await?;
    let mut ids = repository.list_drills(&scope.cluster).await?;
    ids.reverse();
    ids.retain(|id| days.contains(&zone.to_datetime(id.started).date()));
    ids.retain(|id| only.is_none_or(|only| only == *id));
    let read = async |id: &DrillId| {
        (*id, repository.read_drill(&scope.cluster, *id).await.map_err(Problem::from))
    };
    let reads = stream::iter(&ids[pager.range(ids.len())]).map(read);
    let reports = reads.buffered(stores::REQUESTS_PARALLEL).collect().await;
    Ok(Selected { ids, reports, pager })
}

pub(super) async fn show(scope: &Scope) -> Result<Page, PageError> {
    let key = (scope.key(), scope.url.with("zone", zone::name()).to_string());
    let (owned, current) = (scope.clone(), zone::current());
    let selected = scope.console.caches.drills.get(key, |_| select(owned, current)).await?;
    let Selected { ids, reports, pager } = &*selected;
    let [from, to, only] = ["from", "to", "report"].map(|name| scope.query().get(name));
    let subtitle = html! {
        "Cluster " (scope.cluster.as_str()) " in " (scope.repository().source.name())
        @if let Some(from) = from { ", from " (from) }
        @if let Some(to) = to { ", until " (to) }
        span.print-only { "Printed " (zone::format_time(Timestamp::now())) }
    };
    let is_filtered = from.or(to).or(only).is_some();
    let audit = Link::new(super::audit::PATH).with("from", from.unwrap_or_default());
    let actions = html! {
        a.button href=(audit.with("to", to.unwrap_or_default())) { "Audit report" }
        @if is_filtered { a.button href=(scope.link("drills")) { "All drills" } }
        @if !ids.is_empty() { button.button.primary type="button" data-print { "Print" } }
    };
    let period = html! {
        form.actions.screen-only autocomplete="off" {
            label.muted { "From " input type="date" name="from" value=[from]; }
            label.muted { "Until " input type="date" name="to" value=[to]; }
            button.button { "Filter" }
        }
    };
    let body = html! {
        (ui::heading("Restore drills", subtitle, actions))
        @if ids.is_empty() {
            section.card { (render_empty(scope, is_filtered)) }
        } @else if only.is_none() {
            (render_figures(&selected))
            @let summary = html! { (render_summary(&selected)) (pager.render(ids.len())) };
            (ui::card("Summary", period, summary))
        }
        @for (id, report) in reports {
            div.report id=(id.to_string()) {
                @match report {
                    Ok(report) => { (render_report(*id, report)) }
                    Err(problem) => { (ui::problem(scope, problem)) }
                }
            }
        }
    };
    Ok(Page::new("Drills", body))
}

fn render_empty(scope: &Scope, is_filtered: bool) -> Markup {
    let body = html! {
        p {
            "A drill restores a backup, starts a real etcd on it, and measures the recovery time. "
            "It does not touch the cluster."
        }
        (ui::command(&scope.command(&advice::Verb::Drill.alone())))
        @if scope.repository().identities.is_empty() {
            p { "If the backups are encrypted, add " code { "--identity FILE" } "." }
        }
    };
    ui::empty(if is_filtered { "No drill matches" } else { "No drill has run yet" }, body)
}

fn render_figures(Selected { ids, reports, .. }: &Selected) -> Markup {
    let failed = ids.iter().filter(|id| !id.passed).count();
    let passed = reports.iter().filter_map(|(_, it)| it.as_ref().ok()).filter(|it| it.passed);
    let mut times: Vec<_> = passed.filter_map(|report| report.recovery_seconds).collect();
    times.sort_by(f64::total_cmp);
    let seconds =
        |time: Option<&f64>| time.map_or("–".to_owned(), |it| format_recovery_time(*it));
    let last = ids.iter().find(|id| id.passed).map(|id| id.started);
    let age = last.map_or_else(|| html! { "Never" }, ui::ago);
    let share = format!("{} of {}", ui::count(ids.len() - failed), ui::count(ids.len()));
    let basis = format!("of {} on this page", ui::plural(times.len(), "passed drill"));
    html! {
        dl.stats {
            (ui::stat("Passed", share, html! { span.bad.toned[failed > 0] { (failed) " failed" } }))
            (ui::stat("Last passed", age, last.map(zone::format_time).unwrap_or_default()))
            (ui::stat("Median recovery time", seconds(times.get(times.len() / 2)), &basis))
            (ui::stat("Longest recovery time", seconds(times.last()), &basis))
        }
    }
}

pub(super) fn render_result(passed: bool) -> Markup {
    if passed { ui::badge(Tone::Good, "Passed") } else { ui::badge(Tone::Bad, "Failed") }
}

fn render_summary(selected: &Selected) -> Markup {
    let rows = html! {
        @for (id, report) in &selected.reports { tr {
            th scope="row" { a href=(format!("#{id}")) { (ui::time(id.started)) } }
            @if let Ok(report) = report {
                td {
                    (render_result(report.passed))
                    @if let Some(failure) = &report.failure { " " (failure.cause.summary()) }
                    @if !report.warnings.is_empty() {
                        " " (ui::badge(Tone::Warning, ui::plural(report.warnings.len(), "warning")))
                    }
                }
                td { (report.requested) }
                td.number {
                    (report.point.as_ref().map_or("–".to_owned(), |it| it.revision.to_string()))
                }
                td.number { (report.recovery_seconds.map_or("–".to_owned(), format_recovery_time)) }
                td { (report.host) }
            } @else {
                td colspan="5" { (ui::badge(Tone::Warning, "Unreadable report")) }
            }
        } }
    };
    ui::table(&["Started", "Result", "Point", "#Revision", "#Recovery time", "Host"], rows)
}

fn render_report(id: DrillId, report: &DrillReport) -> Markup {
    let steps = html! {
        @for step in &report.steps { tr {
            th scope="row" { (name_step(&step.name)) }
            td { (render_result(step.passed)) }
            td.number { (format_recovery_time(step.seconds)) }
            td.wrap { (step.detail) }
        } }
    };
    let body = html! {
        div.pad {
            @if let Some(failure) = &report.failure {
                @let help = ui::sentence(failure.help.as_deref().unwrap_or_default());
                (ui::notice(Tone::Bad, ui::sentence(&failure.message), help))
            }
            @for warning in &report.warnings {
                (ui::notice(Tone::Warning, "Warning", ui::sentence(warning)))
            }
            @for note in &report.notes { p { (ui::sentence(note)) } }
            (render_facts(id, report))
        }
        @if !report.steps.is_empty() { (ui::table(&["Step", "Result", "#Time", "Detail"], steps)) }
    };
    ui::card(html! { "Drill of " (ui::time(id.started)) }, render_result(report.passed), body)
}

/// Later releases may add steps, so the title is derived from the name.
fn name_step(name: &str) -> Markup {
    ui::sentence(&name.replace("api_", "API ").replace("_read", " and read").replace('_', " "))
}

fn render_facts(id: DrillId, report: &DrillReport) -> Markup {
    html! {
        dl.facts {
            @if let Some(seconds) = report.recovery_seconds {
                dt { "Recovery time" } dd { strong { (format_recovery_time(seconds)) } }
            }
            dt { "Requested point" } dd { (report.requested) }
            @if let Some(point) = &report.point {
                dt { "Point" }
                dd {
                    "Revision " (point.revision.0) " of " (ui::time(point.time))
                    @if let Some(keys) = point.keys { ", keys: " (ui::count(keys)) }
                }
                dt { "Backup" }
                dd {
                    code { (point.backup.to_string()) } ", " (humanize_bytes(point.bytes))
                    @if point.from_history { ", and history" }
                }
            }
            @if let Some(version) = &report.etcd_version {
                dt { "Servers" }
                dd {
                    "etcd " (version)
                    @if let Some(it) = &report.kube_apiserver_version { ", kube-apiserver " (it) }
                }
            }
            dt { "Run by" }
            dd { (report.tool) " on " (report.host) ", until " (ui::time(report.finished)) }
            dt { "Report" } dd { code { (id.to_string()) } }
        }
    }
}
