//! The page of one point: its facts, contents, differences and restore commands.

use super::{
    accidents::{LossPeriod, Undo},
    commands::render_restore,
    differences,
    open::{OpenPoint, open, point_key, read_options, render_warnings},
    pin::{AGAINST, AT, pin, render_chooser},
    search::exactly,
};
use crate::{
    cache::Cached,
    layout::{Page, render_progress},
    link::Link,
    problem::{PageError, Problem},
    scope::Scope,
    ui::{self, Tone},
    zone,
};
use history::RestorePoint;
use inspect::SizeGroup;
use jiff::Timestamp;
use maud::{Markup, html};
use repository::{BackupId, retention::Soundness};
use source::RepositoryPoint;
use units::humanize_bytes;

/// The number of namespaces, kinds or prefixes that are listed, by default and on request.
const GROUPS_SHOWN: usize = 10;
const GROUPS_MAX: usize = 1000;

/// What is known of a point without its backup.
pub(super) struct Facts {
    point: RepositoryPoint,
    /// The latest usable backup before the point.
    previous: Option<BackupId>,
    warnings: Vec<String>,
}

pub(crate) async fn show_point(scope: &Scope) -> Result<Page, PageError> {
    let against = match scope.query().get("against") {
        Some(_) => Some(pin(scope, AGAINST).await?),
        None => None,
    };
    let pin = pin(scope, AT).await?;
    let (owner, at) = (scope.clone(), pin.at.clone());
    let (cache, key) = (&scope.console.caches.inside.facts, point_key(scope, &at));
    let Cached { value: facts, refresh } =
        cache.get_or_previous(key, |_| read_facts(owner, at)).await?;
    let opened = open(scope, &pin.at).await;
    let compared = match (&opened, &against) {
        (Ok(opened), Some(against)) => {
            Some(differences::compare(scope, (&pin.at, opened), &against.at).await)
        }
        _ => None,
    };
    // A link to the point before a deletion has the time at which that ended.
    let before = (time_of(&facts.point), facts.point.chosen.revision());
    let until = scope.query().read_with("undo", zone::parse_time)?;
    let undo = match until {
        Some(until) => Some(Undo::find(scope, LossPeriod { before, until }).await),
        None => None,
    };
    let is_incomplete = refresh.is_some()
        || undo.as_ref().is_some_and(Undo::is_incomplete)
        || matches!(opened, Err(PageError::Loading(_)))
        || matches!(compared, Some(Err(PageError::Loading(_))));

    let warnings = pin.warnings.iter().chain(&facts.warnings);
    let warnings = warnings
        .chain(opened.iter().flat_map(|it| &it.warnings))
        .chain(against.iter().flat_map(|it| &it.warnings));
    let chooser = render_chooser(scope, &[], Some(before.0));
    let body = html! {
        (ui::heading("Restore point", html! { code { (pin.at) } }, chooser))
        @if let Some(undo) = &undo {
            (ui::card("Undelete what was deleted after this point", html! {}, html! { div.pad {
                p { "This keeps all other changes. A restore rolls the whole cluster back." }
                (undo.render(scope))
            } }))
        }
        (render_condition(scope, &facts.point))
        @if let Ok(opened) = &opened { (render_terminating(scope, &opened.terminating, before.0)) }
        (render_warnings(scope, warnings))
        (render_stats(&facts.point))
        @match &opened {
            Ok(_) => (differences::render(scope, facts.previous, compared.as_ref())?),
            Err(PageError::Loading(progress)) => {
                (ui::card("Contents", html! {}, render_progress(&progress.get())))
            }
            Err(PageError::Failed(problem)) => (ui::card("Contents", html! {}, html! { div.pad {
                p {
                    "The contents cannot be listed. "
                    "The other details on this page are from the backup's manifest."
                }
                (ui::problem(scope, problem))
            } })),
            Err(PageError::Moved(_)) => {}
        }
        div.columns {
            @if facts.point.chosen.backup.soundness() != Soundness::Damaged {
                @let commands = render_restore(scope, &pin.at, &facts.point);
                (ui::card("Restore this point", html! {}, commands))
            }
            (ui::card("Details", html! {}, render_details(scope, &facts.point)))
        }
        @if let Ok(opened) = &opened { (render_contents(scope, &pin.at, opened)) }
    };
    Ok(Page { is_incomplete, ..Page::new("Restore point", body) })
}

async fn read_facts(scope: Scope, at: RestorePoint) -> Result<Facts, Problem> {
    let (repository, (options, warnings)) = (scope.open_repository().await?, read_options(&scope));
    let (cluster, identities) = (scope.cluster.clone(), scope.repository().identities.clone());
    let mut point =
        RepositoryPoint::choose(repository.clone(), cluster, &at, identities, &options).await?;
    point.count_keys().await;
    let base = point.chosen.backup.id();
    let previous = if point.chosen.replays_changes() {
        Some(base)
    } else {
        let listing = repository.backups_by_index(&scope.cluster).await?;
        let mut older = listing.backups.iter().skip_while(|it| it.id() != base).skip(1);
        older.find(|it| it.unfit_reason().is_none()).map(|it| it.id())
    };
    // A mass deletion has its own notice.
    let (mut warnings, loss) = (warnings.take(), point.key_loss.as_ref().map(ToString::to_string));
    warnings.retain(|warning| Some(warning) != loss.as_ref());
    Ok(Facts { point, previous, warnings })
}

fn time_of(point: &RepositoryPoint) -> Timestamp {
    let chosen = &point.chosen;
    chosen.replay.as_ref().map_or(chosen.backup.manifest.started, |replay| replay.received)
}

fn render_condition(scope: &Scope, point: &RepositoryPoint) -> Markup {
    html! {
        @if let Some(reason) = point.chosen.backup.unfit_reason() {
            (ui::notice(Tone::Bad, "This backup cannot be relied on", html! {
                (ui::sentence(&reason.to_string()))
                ". Choose another point on the " a href=(scope.link("")) { "timeline" } "."
            }))
        }
        @if let Some(loss) = &point.key_loss {
            (ui::notice(Tone::Bad, "Most keys were deleted before this point", html! {
                "Keys left: " (ui::count(loss.keys)) " of " (ui::count(loss.last_good_keys)) ". "
                @let earlier = scope.link("point").with("at", &loss.last_good_point);
                a href=(earlier.with("undo", time_of(point))) {
                    "Open the last point before the loss"
                }
                "."
            }))
        }
    }
}

/// The key count falls only after a namespace is marked, so the point before a fall can have one.
fn render_terminating(scope: &Scope, keys: &[String], time: Timestamp) -> Markup {
    let point = scope.link("point").with("undo", time);
    let body = html! {
        "After a restore of this point, Kubernetes continues to delete their contents."
        div.actions { @for key in keys.iter().take(GROUPS_SHOWN) {
            a.button href=(point.with("at", format!("before-delete:{key}"))) {
                "Open the point before the deletion of "
                (ui::text(key.rsplit('/').next().unwrap_or_default().as_bytes()))
            }
        } }
    };
    let title = format!("Namespaces are terminating at this point: {}", keys.len());
    html! { @if !keys.is_empty() { (ui::notice(Tone::Warning, title, body)) } }
}

fn render_stats(point: &RepositoryPoint) -> Markup {
    let (chosen, manifest) = (&point.chosen, &point.chosen.backup.manifest);
    let time = time_of(point);
    let origin =
        if chosen.replays_changes() { "From a backup and history" } else { "From a backup" };
    let keys = point.keys.unwrap_or(manifest.etcd.live_keys);
    let stored = format!("{} stored", humanize_bytes(chosen.backup.manifest.stored_bytes()));
    let keys_note = if point.keys.is_some() { "At this point" } else { "In the backup" };
    let version = point.etcd_version.as_deref().unwrap_or("Unknown");
    html! {
        dl.stats {
            (ui::stat("Time", ui::ago(time), ui::time(time)))
            (ui::stat("Revision", chosen.revision().0, origin))
            (ui::stat("Keys", ui::count(keys), keys_note))
            (ui::stat("Backup size", humanize_bytes(manifest.db.bytes), stored))
            (ui::stat("etcd version", version, ui::plural(manifest.etcd.members.len(), "member")))
        }
    }
}

fn render_details(scope: &Scope, point: &RepositoryPoint) -> Markup {
    let (chosen, manifest) = (&point.chosen, &point.chosen.backup.manifest);
    let lines = |lines: &[String]| {
        html! {
            @for line in lines { div.mono { (ui::text(line.as_bytes())) } }
            @if lines.is_empty() { span.muted { "None" } }
        }
    };
    let members =
        manifest.etcd.members.iter().map(|it| format!("{} {}", it.name, it.peer_urls.join(",")));
    let needed = manifest.etcd.encryption_keys.iter().flatten();
    let needed: Vec<_> = needed
        .map(|key| format!("{} {} (values: {})", key.provider, key.name, key.values))
        .collect();
    html! {
        div.pad { dl.facts {
            dt { "Backup" }
            dd { a.mono href=(scope.link("point").with("at", manifest.id)) { (manifest.id) } }
            dt { "Taken" }
            dd { (ui::time(manifest.started)) ", at revision " (manifest.etcd.revision) }
            @if let Some(replay) = chosen.replay.as_ref().filter(|_| chosen.replays_changes()) {
                dt { "History" } dd { (ui::sentence(&replay.describe_way(manifest))) }
            }
            dt { "Members" } dd { (lines(&members.collect::<Vec<_>>())) }
            dt { "Encryption" }
            dd { @match &manifest.encryption {
                Some(encryption) => (lines(&encryption.recipients)),
                None => span.muted { "Not encrypted" },
            } }
            @if !needed.is_empty() { dt { "Kubernetes keys" } dd { (lines(&needed)) } }
            dt { "Included files" }
            dd { (lines(manifest.include.as_ref().map_or(&[], |it| &it.paths))) }
        } }
    }
}

fn render_contents(scope: &Scope, at: &RestorePoint, opened: &OpenPoint) -> Markup {
    let (sizes, search) =
        (&opened.sizes, scope.link("objects").with("at", at).with("state", "existing"));
    let by_prefix = |name: &str| search.with("name", if name.ends_with('/') { name } else { "" });
    let by_namespace = |name: &str| search.with("namespace", exactly(name));
    let by_kind = |name: &str| search.with("kind", name);
    let namespace_labels = ["Namespaces", "Namespace", "#Objects"];
    let prefixes = if sizes.kinds.is_empty() { "Key prefixes" } else { "Other keys" };
    html! {
        div.columns {
            div.stack {
                (render_groups(scope, namespace_labels, &sizes.namespaces, by_namespace))
                (render_groups(scope, [prefixes, "Prefix", "#Keys"], &sizes.prefixes, by_prefix))
            }
            (render_groups(scope, ["Kinds", "Kind", "#Objects"], &sizes.kinds, by_kind))
        }
        @if sizes.keys == 0 {
            section.card { (ui::empty("This point has no keys", html! {
                a.button href=(search.with("state", "deleted")) { "Search deleted keys" }
            })) }
        }
    }
}

fn render_groups(
    scope: &Scope,
    [title, column, unit]: [&str; 3],
    groups: &[SizeGroup],
    link: impl Fn(&str) -> Link,
) -> Markup {
    let Some(largest) = groups.first() else { return html! {} };
    let (id, list) = (column.to_lowercase(), scope.query().get("list"));
    let shown = groups.len().min(if list == Some(&id) { GROUPS_MAX } else { GROUPS_SHOWN });
    let rows = html! { @for group in &groups[..shown] { tr {
        th.name scope="row" { a href=(link(&group.name)) { (ui::text(group.name.as_bytes())) } }
        td.number { (ui::count(group.keys)) }
        td.number {
            (humanize_bytes(group.bytes))
            @let percent = (group.bytes * 100 / largest.bytes.max(1)).max(2);
            svg.share.wide-only aria-hidden="true" {
                rect width={ (percent) "%" } height="100%" rx="2" {}
            }
        }
    } } };
    let body = html! {
        (ui::table(&[column, unit, "#Size"], rows))
        @if shown < groups.len() {
            div.pager {
                span.muted { "The largest " (ui::count(shown)) " of " (ui::count(groups.len())) }
                @if shown < GROUPS_MAX {
                    a.button href={ (scope.url.with("list", &id)) "#" (id) } { "Show more" }
                }
            }
        }
    };
    html! { div id=(id) { (ui::card(title, html! {}, body)) } }
}
