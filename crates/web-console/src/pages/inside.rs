//! The pages that look inside a point.

use crate::{
    layout::Page,
    problem::{PageError, Problem},
    scope::Scope,
};

/// The open points, and what was computed from them.
#[derive(Default)]
pub(super) struct Caches {}

pub(super) async fn show_point(_: &Scope) -> Result<Page, PageError> {
    Err(Problem::not_found("No such page").into())
}

pub(super) async fn show_objects(_: &Scope) -> Result<Page, PageError> {
    Err(Problem::not_found("No such page").into())
}

pub(super) async fn show_object(_: &Scope) -> Result<Page, PageError> {
    Err(Problem::not_found("No such page").into())
}
