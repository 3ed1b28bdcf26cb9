//! The page of a cluster: its status, its timeline, and its backups and marks.

use super::{
    findings,
    inside::{Changes, render_picker},
    key_counts::{self, Fall, HistoryCounts},
    losses::{render_alerts, render_fall},
    overview::describe_verdict,
    timeline,
    window::Window,
};
use crate::{
    cache::Cached,
    layout::{Page, render_stalled},
    problem::{PageError, Problem},
    scope::Scope,
    ui::{self, Pager, Tone},
};
use jiff::Timestamp;
use maud::{Markup, html};
use repository::lineage::LineRow;
use repository::{
    Repository,
    drills::DrillId,
    history::{HistoryCatalog, HistoryStatus},
    listing::{ListedBackup, Listing, UnfitReason},
};
use status::{Check, CheckResult, ClusterStatus, PointSource, format_recovery_time, read_facts};
use std::cmp::Reverse;
use units::humanize_bytes;

const BACKUPS_PER_PAGE: usize = 20;

/// Only the latest falls get a notice. The chart shows all.
const FALL_NOTICES_MAX: usize = 2;

/// What the repository has of a cluster. It needs no identity.
pub(super) struct ClusterData {
    pub(super) repository: Repository,
    pub(super) listing: Listing,
    pub(super) catalog: HistoryCatalog,
    pub(super) history: HistoryStatus,
    /// Oldest first.
    pub(super) drills: Vec<DrillId>,
    status: ClusterStatus,
}

pub(super) async fn read_cluster(scope: &Scope) -> Result<Cached<ClusterData>, PageError> {
    let owned = scope.clone();
    let read = move |_| async move { read_data(&owned).await };
    scope.console.caches.clusters.get_or_previous(scope.key(), read).await
}

pub(super) async fn read_data(scope: &Scope) -> Result<ClusterData, Problem> {
    let (repository, cluster) = (scope.open_repository().await?, &scope.cluster);
    let facts = read_facts(&repository, cluster).await?;
    let source = &scope.repository().source;
    if facts.listing.list_all().next().is_none()
        && !source.expects(cluster)
        && !repository.clusters().await?.contains(cluster)
    {
        return Err(Problem::not_found(format!("This repository has no cluster {cluster}")));
    }
    let status = source.judge(&facts).await;
    let (listing, catalog, drills) = (facts.listing, facts.catalog, facts.drills.all);
    let history = HistoryStatus::new(&catalog, &listing);
    Ok(ClusterData { repository, listing, catalog, history, drills, status })
}

pub(super) async fn show(scope: &Scope) -> Result<Page, PageError> {
    let Cached { value: data, refresh } = read_cluster(scope).await?;
    let is_refreshing = refresh.is_some();
    let heading = render_heading(scope, &data);
    let findings = html! {
        (render_stalled(refresh.as_ref()))
        (findings::render(scope, &data.status.attention, &data.listing))
        (render_lines(&data.status.lines))
        @for note in &data.status.notes { p.muted.small { (ui::sentence(note)) } }
    };
    let Some(all) = find_period(&data) else {
        let body = html! { (heading) (findings) (render_checks(&data.status.checks)) };
        return Ok(Page { is_incomplete: is_refreshing, ..Page::new("Timeline", body) });
    };
    let window = Window::from_url(&scope.url, all)?;
    let counts = key_counts::read_history(scope, &data, window).await;
    let keys = key_counts::merge(&data, counts.as_ref().ok().map(|cached| &*cached.value));
    let recent = Fall::list_recent(&keys, Timestamp::now());
    let (alerts, is_searching) = render_alerts(scope, &recent).await;
    let mut falls = key_counts::find_falls(&keys);
    falls.retain(|(before, after)| window.overlaps(before.time, after.time));
    let mut others: Vec<_> = falls.iter().rev().copied().map(Fall::new).collect();
    others.retain(|fall| recent.iter().all(|shown| shown.before.time != fall.before.time));
    let is_kubernetes =
        data.listing.backups.iter().any(|it| it.manifest.etcd.kubernetes_uid.is_some());
    let changes = if is_kubernetes { Some(Changes::find(scope, window).await) } else { None };
    let title = html! {
        "Timeline "
        span.muted.small.period { (window.render()) }
    };
    let charts = html! {
        (timeline::render(scope, &data, window, &keys, &falls, changes.as_ref()))
        @if let Some(note) = describe_counts(scope, &counts) { div.legend { span { (note) } } }
    };
    let body = html! {
        (heading)
        (alerts)
        (findings)
        (render_figures(&data))
        @if let Some(changes) = &changes { (changes.render(scope)?) }
        (ui::card(title, window.render_controls(&Changes::link_with_filters(scope), &scope.url), charts))
        @for fall in others.iter().take(FALL_NOTICES_MAX) { (render_fall(scope, fall)) }
        (render_checks(&data.status.checks))
        (render_backups(scope, &data, window)?)
        @if !data.history.marks.is_empty() { (render_marks(scope, &data.history)) }
    };
    let is_incomplete = is_refreshing
        || matches!(counts, Err(PageError::Loading(_)))
        || changes.as_ref().is_some_and(Changes::is_incomplete)
        || counts.is_ok_and(|cached| cached.refresh.is_some())
        || is_searching;
    Ok(Page { is_incomplete, ..Page::new("Timeline", body) })
}

/// From the first backup until now.
fn find_period(data: &ClusterData) -> Option<Window> {
    let backups = || data.listing.backups.iter().map(|backup| backup.manifest.started);
    Some(Window::around(backups().min()?, backups().max()?.max(Timestamp::now())))
}

fn render_heading(scope: &Scope, data: &ClusterData) -> Markup {
    let (tone, verdict) = describe_verdict(&data.status);
    let title = html! { (scope.cluster.as_str()) " " (ui::badge(tone, verdict)) };
    let latest = data.listing.backups.first().map(|backup| &backup.manifest);
    let subtitle = html! {
        (scope.repository().source.name())
        @if let Some(it) = latest.and_then(|it| it.etcd.version.as_ref()) { " · etcd " (it) }
        @if latest.is_some_and(|it| it.encryption.is_some()) { " · encrypted" }
    };
    let until = data.status.restorable_until.map(|point| point.time);
    let actions = html! {
        @if latest.is_some() {
            (render_picker(&scope.link("point"), until.map(|time| (time, format!("time:{time}")))))
            a.button href=(scope.link("objects")) { "Find an object" }
            a.button.primary href=(scope.link("point")) { "Open the latest point" }
        }
    };
    ui::heading(title, subtitle, actions)
}

fn render_figures(data: &ClusterData) -> Markup {
    let status = &data.status;
    let age = |time: Option<_>| time.map_or_else(|| html! { span.muted { "None" } }, ui::ago);
    let until = status.restorable_until;
    let source = until.map(|point| match point.source {
        PointSource::Backup => format!("revision {}, a backup", point.revision),
        PointSource::History => format!("revision {}, from history", point.revision),
    });
    let source = source.into_iter().chain(status.lag.map(|lag| lag.to_string()));
    let source = source.collect::<Vec<_>>().join("; ");
    let verified = match status.last_verification {
        Some(time) => html! { "last verification " (ui::ago(time)) },
        None => html! { "verified when it was taken" },
    };
    let (recovery, drilled) = match status.drill {
        Some(drill) => match drill.recovery_seconds.filter(|_| drill.passed) {
            Some(seconds) => (
                html! { (format_recovery_time(seconds)) },
                html! { "in a drill " (ui::ago(drill.started)) },
            ),
            None => (html! { span.toned.bad { "Drill failed" } }, ui::ago(drill.started)),
        },
        None => (html! { span.muted { "Unknown" } }, html! { "no drill has run" }),
    };
    let stored = data.listing.stored_bytes() + data.history.stored_bytes;
    let contents = html! {
        (ui::plural(data.listing.backups.len(), "backup"))
        @if data.history.segments > 0 { " and history" }
    };
    html! {
        dl.stats {
            (ui::stat("Restorable until", age(until.map(|point| point.time)), source))
            (ui::stat("Last backup", age(status.last_backup.map(|it| it.finished)), verified))
            (ui::stat("Recovery time", recovery, drilled))
            (ui::stat("Stored", humanize_bytes(stored), contents))
        }
    }
}

/// Explains why the key count between backups is missing.
fn describe_counts(
    scope: &Scope,
    counts: &Result<Cached<HistoryCounts>, PageError>,
) -> Option<Markup> {
    Some(match counts {
        Ok(counts) if !counts.value.is_partial => return None,
        Ok(_) => {
            html! { "Keys are counted at backups and in the latest history. Zoom in for more." }
        }
        Err(PageError::Loading(_) | PageError::Moved(_)) => html! { "Counting keys in history…" },
        Err(PageError::Failed(Problem { message, help, .. })) => html! {
            "Keys are counted only at backups. " (ui::sentence(message)) ". "
            (ui::sentence(&scope.word_advice(help)))
        },
    })
}

fn render_backups(scope: &Scope, data: &ClusterData, window: Window) -> Result<Markup, Problem> {
    let mut backups: Vec<_> = data.listing.between(Some(window.from), Some(window.to)).collect();
    let set_aside = data.listing.unauthenticated.iter();
    backups.extend(
        set_aside.filter(|backup| (window.from..window.to).contains(&backup.manifest.started)),
    );
    backups.sort_by_key(|backup| Reverse(backup.manifest.started));
    let pager = Pager::new(&scope.url, BACKUPS_PER_PAGE)?;
    let headers = ["Started", "State", "#Revision", "#Keys", "#Size", "#Stored", "Last verified"];
    let rows = html! {
        @for backup in &backups[pager.range(backups.len())] { (render_backup(scope, backup)) }
    };
    let body = if backups.is_empty() {
        ui::empty(
            "No backups in this period",
            html! { a.button href=(scope.link("")) { "Show all" } },
        )
    } else {
        html! { (ui::table(&headers, rows)) (pager.render(backups.len())) }
    };
    Ok(ui::card(ui::plural(backups.len(), "backup"), html! {}, body))
}

pub(super) fn judge_backup(backup: &ListedBackup) -> (Tone, &'static str) {
    match backup.unfit_reason() {
        None if backup.is_verified() => (Tone::Good, "Verified"),
        None | Some(UnfitReason::Unverified) => (Tone::Warning, "Not verified"),
        Some(UnfitReason::Damaged) => (Tone::Bad, "Damaged"),
        Some(UnfitReason::Incomplete(_)) => (Tone::Bad, "Incomplete"),
    }
}

fn render_backup(scope: &Scope, backup: &ListedBackup) -> Markup {
    let manifest = &backup.manifest;
    let (tone, state) = judge_backup(backup);
    let verified = backup.last_check.unwrap_or(manifest.verification.at);
    html! {
        tr {
            th scope="row" {
                a href=(scope.link("point").with("at", backup.id())) {
                    (ui::time(manifest.started))
                }
            }
            td {
                (ui::badge(tone, state))
                @match backup.authenticity.is_authenticated() {
                    Some(true) => { " " (ui::badge(Tone::Good, "Authenticated")) }
                    Some(false) => { " " (ui::badge(Tone::Warning, "Not authenticated")) }
                    None => {}
                }
                @for pin in &backup.pins {
                    " " (ui::badge(Tone::Neutral, format!("Pinned: {pin}")))
                }
            }
            td.number { (manifest.etcd.revision.0) }
            td.number { (ui::count(manifest.etcd.live_keys)) }
            td.number { (humanize_bytes(manifest.db.bytes)) }
            td.number { (humanize_bytes(backup.manifest.stored_bytes())) }
            td { @if tone == Tone::Good { (ui::ago(verified)) } @else { "–" } }
        }
    }
}

fn render_marks(scope: &Scope, history: &HistoryStatus) -> Markup {
    let mut marks: Vec<_> = history.marks.iter().collect();
    marks.sort_by_key(|(_, mark)| Reverse(mark.created));
    let rows = html! {
        @for (name, mark) in &marks { tr {
            th scope="row" {
                a href=(scope.link("point").with("at", format!("mark:{name}"))) { (name) }
                @if history.lost_marks.contains(name) {
                    " " (ui::badge(Tone::Bad, "Not restorable"))
                }
            }
            td { (ui::time(mark.created)) }
            td.number { (mark.revision.0) }
        } }
    };
    ui::card(
        ui::plural(marks.len(), "mark"),
        html! {},
        ui::table(&["Name", "Set", "#Revision"], rows),
    )
}

/// The table that `lifeboat status --verbose` prints.
fn render_checks(checks: &[Check]) -> Markup {
    let choose_tone = |check: &Check| match check.result {
        CheckResult::Passed => Tone::Good,
        CheckResult::NotChecked => Tone::Neutral,
        CheckResult::Failed => Tone::Bad,
    };
    let rows = html! {
        @for check in checks {
            tr data-check=(check.name.name()) {
                td { (ui::sentence(check.name.title())) }
                td { (ui::badge(choose_tone(check), check.result.title())) }
                td { @if let Some(time) = check.evidence_time { (ui::ago(time)) } }
                td.wrap { (ui::sentence(&check.reason)) }
            }
        }
    };
    ui::card("Protection", html! {}, ui::table(&["Check", "Result", "Evidence", "Reason"], rows))
}

/// The table that `lifeboat status` prints, if there are several open timelines.
fn render_lines(lines: &[LineRow]) -> Markup {
    const HEADERS: [&str; 6] = ["Written by", "From", "Until", "Keys", "Point", "What happened"];
    let rows = html! {
        @for line in lines {
            tr {
                td { (line.written_by) }
                td { (ui::ago(line.from)) }
                td { (ui::ago(line.until)) }
                td { (line.keys) }
                td { code { (line.point) } }
                td.wrap { (line.event) }
            }
        }
    };
    html! { @if !lines.is_empty() { (ui::card("Open timelines", html! {}, ui::table(&HEADERS, rows))) } }
}
