//! The changes that `lifeboat undo` lists, each with its fields and its command.

use super::{accidents::LIMIT, names::link_to_object, open::inspector, past::render_time};
use crate::{
    cache::{Cached, Progress},
    pages::window::Window,
    problem::{PageError, Problem},
    scope::{Scope, ScopeKey},
    ui::{self, Tone},
};
use history::RestorePoint;
use inspect::{Changeset, Coverage, Edit, Follow, Selection, TimelineOptions};
use jiff::{SignedDuration, Timestamp};
use maud::{Markup, html};
use repository::listing::Target;
use serde_json::Value;

/// Only this much of the end of a window is searched.
const SPAN_MAX: SignedDuration = SignedDuration::from_hours(24);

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

impl Found {
    fn render(&self, scope: &Scope, window: Window) -> Markup {
        let from = scope.query().get("from").map(|_| window.from);
        let is_shown = |row: &&Row| row.change.latest_time().is_none_or(|time| Some(time) >= from);
        let rows: Vec<_> = self.changes.iter().filter(is_shown).collect();
        html! {
            div.coverage { p {
                (ui::plural(rows.len(), "change")) " in at most the last 24 hours of this period. "
                @if rows.len() > CHANGES_SHOWN || self.coverage.is_truncated {
                    "Only the latest are listed; zoom in to see others. "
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
        }
    }

    fn render_row(&self, scope: &Scope, Row { change, title, objects }: &Row) -> Markup {
        let author = change.author.as_deref().unwrap_or("unknown client");
        let shown = change.objects();
        html! { details.change id={ "change-" (change.id) } {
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

    fn link_to_versions(&self, scope: &Scope, edit: &Edit) -> crate::link::Link {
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
        @for field in &edit.fields {
            (line("bad", "−", &field.path, &field.old))
            (line("good", "+", &field.path, &field.new))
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
    timeline.set_since(timeline.until().and_then(|end| end.checked_sub(SPAN_MAX).ok()));
    let to_row = |mut change: Changeset| {
        let (title, objects) = (ui::text(change.describe().as_bytes()), change.objects().len());
        change.edits.truncate(OBJECTS_SHOWN);
        change.deletions.truncate(OBJECTS_SHOWN);
        Row { change, title, objects }
    };
    let changes = timeline.list_changes().await?.into_iter().map(to_row).collect();
    let at = view.point().map_or(at, |point| point.chosen.to_fixed_point());
    Ok(Found { changes, coverage: timeline.coverage().clone(), at })
}
