//! The pages, and their routes.

mod audit;
mod chart;
mod cluster;
mod drills;
mod findings;
mod inside;
mod key_counts;
mod losses;
pub(crate) mod overview;
mod timeline;
mod window;

use crate::{
    Console,
    cache::Cache,
    layout::{Frame, Tab},
    problem::Problem,
    scope::{Scope, ScopeKey},
};
use axum::{Router, extract::State, routing::get};
use status::StatusReport;
use std::{sync::Arc, time::Duration};

/// How long a listing of the repository is used without reading it again.
const LISTING_AGE_MAX: Duration = Duration::from_secs(3);

/// What the pages have read.
pub(crate) struct Caches {
    status: Cache<(), StatusReport>,
    losses: Cache<(), losses::Losses>,
    clusters: Cache<ScopeKey, cluster::ClusterData>,
    key_counts: Cache<key_counts::CacheKey, key_counts::HistoryCounts>,
    drills: Cache<drills::CacheKey, drills::Selected>,
    audit: Cache<audit::CacheKey, ::audit::AuditReport>,
    inside: inside::Caches,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            status: Cache::new("Reading the repositories", 1, LISTING_AGE_MAX),
            losses: Cache::new("Searching for mass deletions", 1, Duration::from_secs(15))
                .renewed_sooner_if_cheap(),
            clusters: Cache::new("Listing backups and history", 8, LISTING_AGE_MAX),
            key_counts: Cache::new("Counting keys in history", 4, Duration::from_secs(10))
                .renewed_sooner_if_cheap(),
            drills: Cache::new("Reading drill reports", 4, LISTING_AGE_MAX),
            audit: Cache::new("Reading the evidence of the period", 2, LISTING_AGE_MAX),
            inside: inside::Caches::default(),
        }
    }
}

pub(crate) fn routes() -> Router<Arc<Console>> {
    macro_rules! page {
        ($tab:ident, $show:path) => {
            get(async |scope: Scope| scope.respond(Tab::$tab, $show(&scope).await))
        };
    }
    let not_found = async |State(console): State<Arc<Console>>| {
        Frame::outside_cluster(&console).respond(Err(Problem::not_found("No such page").into()))
    };
    Router::new()
        .route("/", get(overview::respond))
        .route(audit::PATH, get(audit::respond))
        .route(audit::JSON_PATH, get(audit::respond_with_json))
        .route("/clusters/{repository}/{cluster}", page!(Timeline, cluster::show))
        .route("/clusters/{repository}/{cluster}/point", page!(Point, inside::show_point))
        .route("/clusters/{repository}/{cluster}/objects", page!(Objects, inside::show_objects))
        .route("/clusters/{repository}/{cluster}/object", page!(Objects, inside::show_object))
        .route("/clusters/{repository}/{cluster}/drills", page!(Drills, drills::show))
        .fallback(not_found)
}
