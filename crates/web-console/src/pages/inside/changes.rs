//! The changes that `lifeboat undo` lists, each with its fields and its command.

use super::{accidents::LIMIT, names::link_to_object, open::inspector, past::render_time};
use crate::{
    cache::{Cached, Progress},
    link::Link,
    pages::{chart::Event, window::Window},
    problem::{PageError, Problem},
    scope::{Scope, ScopeKey},
    ui::{self, Tone},
};
use history::RestorePoint;
use inspect::{Changeset, Coverage, Edit, Follow, Recurring, Selection, TimelineOptions};
use jiff::{SignedDuration, Timestamp};
use maud::{Markup, html};
use repository::listing::Target;
use serde_json::Value;
use std::collections::BTreeSet;

/// Only this much of the end of a window is searched.
const SPAN_MAX: SignedDuration = SignedDuration::from_hours(24);

const ANCHOR: &str = "#changes";

const BACKUPS_MAX: usize = 10;
const CHANGES_SHOWN: usize = 20;
const OBJECTS_SHOWN: usize = 20;

/// A window that ends now has no key of its own, because it moves.
pub(super) type CacheKey = (ScopeKey, Option<Timestamp>);

pub(super) struct Found {
    changes: Vec<Row>,
    coverage: Coverage,
    at: RestorePoint,
}

/// A change, without most objects if it is large.
struct Row {
    change: Changeset,
    title: String,
    objects: usize,
    places: Vec<String>,
}

/// The state of the search for the changes of a window.
pub(crate) struct Changes(Result<Cached<Found>, PageError>, Window);

impl Changes {
    pub(in crate::pages) async fn find(scope: &Scope, window: Window) -> Self {
        let end = Some(window.to)
            .filter(|end| scope.query().get("to").is_some() && *end < Timestamp::now());
        let (cache, owned) = (&scope.console.caches.inside.changes, scope.clone());
        let work = move |progress| search(owned, end, progress);
        Self(cache.peek_or_previous((scope.key(), end), work).await, window)
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        match &self.0 {
            Ok(cached) => cached.refresh.is_some(),
            Err(error) => matches!(error, PageError::Loading(_)),
        }
    }

    /// The timeline's page with only the filters, for links to another period.
    pub(crate) fn link_with_filters(scope: &Scope) -> Link {
        let keep = |link: Link, name| link.with(name, scope.query().get(name).unwrap_or_default());
        ["namespace", "client", "recurring"].into_iter().fold(scope.link(""), keep)
    }

    /// The changes that the filters match and that are not folded, for the chart.
    pub(in crate::pages) fn list_events(&self, scope: &Scope) -> Vec<Event> {
        let rows = self.0.iter().flat_map(|it| it.value.select(scope, self.1).1);
        let to_event = |Row { change, title, .. }: &Row| {
            let label = format!("{}: {title}", ui::text(name_client(change).as_bytes()));
            let link = scope.url.with("change", change.id).with_fragment(ANCHOR);
            Some(Event { time: change.latest_time()?, class: "edit", label, link })
        };
        rows.filter_map(to_event).collect()
    }

    pub(crate) fn render(&self, scope: &Scope) -> Markup {
        let body = match &self.0 {
            Ok(cached) => cached.value.render(scope, self.1),
            Err(PageError::Failed(problem)) => html! { div.pad {
                p { "The changes cannot be listed." }
                (ui::problem(&scope.console, problem))
            } },
            Err(_) => html! { div.pad { p.muted { "Finding the changes…" } } },
        };
        ui::card("Changes", html! {}, body)
    }
}

/// Whether the user has clicked it in the chart.
fn is_chosen(scope: &Scope, change: &Changeset) -> bool {
    scope.query().get("change").and_then(|id| id.parse().ok()) == Some(change.id)
}

fn name_client(change: &Changeset) -> &str {
    change.author.as_deref().unwrap_or("unknown client")
}

impl Found {
    /// Returns the rows that the filters match: those that are folded, and the others.
    fn select(&self, scope: &Scope, window: Window) -> (Vec<&Row>, Vec<&Row>) {
        let [from, namespace, client, recurring] =
            ["from", "namespace", "client", "recurring"].map(|name| scope.query().get(name));
        let matches = |row: &&Row| {
            from.and(row.change.latest_time()).is_none_or(|time| time >= window.from)
                && namespace.is_none_or(|name| row.places.iter().any(|it| it == name))
                && client.is_none_or(|name| name == name_client(&row.change))
        };
        self.changes
            .iter()
            .filter(matches)
            .partition(|it| it.change.is_recurring && recurring.is_none())
    }

    fn render_filters(&self, scope: &Scope) -> Markup {
        let field = |label: &str, name: &str, all: BTreeSet<&str>| {
            let chosen = scope.query().get(name);
            html! { label { (label) select name=(name) {
                option value="" { "All" }
                @for it in &all | &BTreeSet::from_iter(chosen) {
                    option value=(it) selected[chosen == Some(it)] { (ui::text(it.as_bytes())) }
                }
            } } }
        };
        let places = self.changes.iter().flat_map(|it| &it.places).map(String::as_str);
        let clients = self.changes.iter().map(|it| name_client(&it.change));
        let others = ["namespace", "client", "recurring", "change"]
            .into_iter()
            .fold(scope.url.clone(), |url, name| url.without(name));
        html! { div.pad id=(ANCHOR[1..]) { form.fields action=(ANCHOR) {
            (others.query().render_hidden())
            (field("Namespace", "namespace", places.collect()))
            (field("Client", "client", clients.collect()))
            button.button { "Filter" }
        } } }
    }

    fn render(&self, scope: &Scope, window: Window) -> Markup {
        let (folded, mut rows) = self.select(scope, window);
        rows.sort_by_key(|row| !is_chosen(scope, &row.change));
        let unfolded = scope.url.with("recurring", "show").with_fragment(ANCHOR);
        html! {
            (self.render_filters(scope))
            div.coverage { p {
                (ui::plural(rows.len() + folded.len(), "change")) " in at most the last 24 hours of this period. "
                @if rows.len() > CHANGES_SHOWN || self.coverage.is_truncated {
                    "Only the latest are listed; filter or zoom in to see others. "
                }
                @if self.coverage.gaps > 0 {
                    "Where history is missing, changes are inferred by comparing backups. "
                }
                @if self.coverage.unreadable > 0 {
                    "Some objects cannot be read; start the console with "
                    code { "--encryption-config FILE" } ". "
                }
            } }
            @for row in rows.iter().take(CHANGES_SHOWN) { (self.render_row(scope, row)) }
            @for group in Recurring::fold(folded.iter().map(|row| &row.change)) {
                @let client = name_client(group.0[0]);
                p.change.muted {
                    strong { (ui::text(client.as_bytes())) } " · "
                    a href=(unfolded.with("client", client)) { (ui::text(group.describe().as_bytes())) }
                }
            }
        }
    }

    fn render_row(&self, scope: &Scope, Row { change, title, objects, .. }: &Row) -> Markup {
        let (author, shown) = (name_client(change), change.objects());
        html! { details.change id={ "change-" (change.id) } open[is_chosen(scope, change)] {
            summary {
                @match change.time { Some(time) => (ui::ago(time)), None => (render_time(&change.start)) }
                " · " strong { (ui::text(author.as_bytes())) } " · " (title)
                @for mark in change.marks() { " " (ui::badge(Tone::Neutral, mark)) }
            }
            (ui::command(&scope.selection().render(&advice::Verb::Undo.with([change.id.to_string()]))))
            p.muted.small { "Reverts only this change, after you confirm the plan." }
            @for (object, verb, edit) in &shown {
                @let name = ui::text(format!("{}/{}", object.resource, object.name).as_bytes());
                p {
                    @match edit {
                        Some(edit) => a href=(self.link_to_versions(scope, edit)) { (name) },
                        None => (name),
                    }
                    span.muted { " " (verb) }
                }
                @if let Some(edit) = edit.filter(|_| object.release().is_none()) { (render_fields(edit)) }
            }
            @if *objects > shown.len() { p.muted { "And " (ui::count(objects - shown.len())) " more." } }
        } }
    }

    fn link_to_versions(&self, scope: &Scope, edit: &Edit) -> Link {
        let link = link_to_object(scope, &self.at, &edit.key).with("to", edit.new.mod_revision);
        edit.old.map_or(link.clone(), |old| link.with("from", old.mod_revision))
    }
}

fn render_fields(edit: &Edit) -> Markup {
    let line = |class: &str, sign: &str, path: &str, value: &Option<Value>| {
        html! { @if let Some(value) = value { tr.(class) {
            td.sign { (sign) }
            td { (ui::text(format!("{path}: {value}").as_bytes())) }
        } } }
    };
    html! { @if !edit.fields.is_empty() { table.diff {
        @for (field, lines) in edit.fields.iter().zip(&edit.lines) {
            @if lines.is_empty() {
                (line("bad", "−", &field.path, &field.old))
                (line("good", "+", &field.path, &field.new))
            } @else {
                tr.skipped { td colspan="2" { (ui::text(field.path.as_bytes())) } }
            }
            @for (sign, text) in lines.iter().map(|it| (&it[..1], &it[2..])) {
                tr.bad[sign == "-"].good[sign == "+"] { td.sign { (sign) } td { (ui::text(text.as_bytes())) } }
            }
        }
        @if edit.more_fields > 0 {
            tr.skipped { td colspan="2" { (ui::plural(edit.more_fields, "more field")) } }
        }
    } } }
}

/// The point is not cached, so that this cannot evict one that a user has open.
async fn search(
    scope: Scope,
    end: Option<Timestamp>,
    progress: Progress,
) -> Result<Found, Problem> {
    let (inspector, _) = inspector(&scope, progress).await?;
    let at = end.map_or(RestorePoint::Latest, |end| Target::Time(end).into());
    let view = inspector.view(&at).await?;
    let options = TimelineOptions { follow: Follow::Edits, since: None, max_backups: BACKUPS_MAX };
    let mut timeline = inspector.timeline(&view, &Selection::default(), options).await?;
    timeline.set_limit(LIMIT);
    timeline.keep_line_diffs();
    timeline.set_since(timeline.until().and_then(|end| end.checked_sub(SPAN_MAX).ok()));
    let to_row = |mut change: Changeset| {
        let (title, objects) = (ui::text(change.describe().as_bytes()), change.objects().len());
        let places = change.places().into_iter().map(str::to_owned).collect();
        change.edits.truncate(OBJECTS_SHOWN);
        change.deletions.truncate(OBJECTS_SHOWN);
        Row { change, title, objects, places }
    };
    let changes = timeline.list_changes().await?.into_iter().map(to_row).collect();
    let at = view.point().map_or(at, |point| point.chosen.to_fixed_point());
    Ok(Found { changes, coverage: timeline.coverage().clone(), at })
}
