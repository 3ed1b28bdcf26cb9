//! Renders the board as metrics.

use super::{PlaceStatus, StatusBoard};
use crate::metrics::PlaceLabels;
use jiff::Timestamp;
use jobs::scrape::{Scrape, Series};
use status::FindingKind;

type Places<'a> = Series<'a, PlaceLabels, PlaceStatus>;

impl StatusBoard {
    /// The metrics, with ages as of `now`.
    pub fn render_metrics(&self, now: Timestamp) -> String {
        let (mut scrape, places) = (Scrape::start(), self.places());
        let each = &mut scrape.each(&places);
        add_verdict(each);
        add_backups(each, now);
        add_checks(each);
        add_store(each);
        each.history(|it| it.history.as_ref());
        drop(places);
        self.metrics.add_to(&mut scrape);
        scrape.finish()
    }
}

fn add_verdict(each: &mut Places<'_>) {
    each.findings("finding", |it| it.verdict.as_ref());
    each.checks("protection_check", |place| place.verdict.as_ref());
    each.lag("lag", |place| place.verdict.as_ref());
    each.gauge("protected", "1 if the checks of protection have passed", |it| {
        Some(it.verdict.as_ref()?.protected)
    });
    each.gauge("backup_stale", "1 if a successful backup is overdue", |it| Some(it.stale));
    each.gauge("history_base_queued", "1 while the first base is in a queue that moves", |it| {
        it.history.as_ref().map(|_| it.is_postponed(FindingKind::HistoryBehind))
    });
    each.gauge("backup_revision_fell", "1 while the revision is below an earlier one", |it| {
        it.listed().and(Some(it.revision_fell.is_some()))
    });
    each.gauge("backup_missing_includes", "Include paths that the latest backup lacks", |it| {
        Some(it.listed()?.missing_includes)
    });
}

fn add_backups(each: &mut Places<'_>, now: Timestamp) {
    each.time(
        "backup_last_success_timestamp_seconds",
        "Time when the latest backup completed",
        |it| it.last_success,
    );
    each.gauge("backup_last_success_revision", "Revision of the latest backup", |it| {
        Some(it.revision?.0)
    });
    each.float("backup_age_seconds", "Time since the latest backup completed", |it| {
        Some(now.duration_since(it.last_success?).as_secs_f64())
    });
    each.gauge("backup_size_bytes", "Snapshot size of the latest backup", |it| {
        Some(it.evidence.last_backup?.bytes)
    });
    each.gauge("backup_stored_size_bytes", "Stored size of the latest backup", |it| {
        Some(it.evidence.last_backup?.stored_bytes)
    });
    each.float("backup_duration_seconds", "Duration of the latest backup", |it| {
        it.figures.backup_seconds
    });
    each.counter("backups", "Backups created by this daemon", |it| it.backups_made);
}

fn add_checks(each: &mut Places<'_>) {
    each.counter("verification_backups", "Backups that passed verification", |it| {
        it.figures.verified_backups
    });
    each.counter("verification_damaged_backups", "Backups found damaged", |it| it.damaged);
    each.counter("verification_damaged_ranges", "History ranges found damaged", |it| {
        it.figures.damaged_ranges
    });
    each.time(
        "verification_last_success_timestamp_seconds",
        "Time of the last verification that found no damage",
        |it| it.verified,
    );
    each.float("verification_interval_seconds", "Interval of the verification schedule", |it| {
        Some(it.settings.verify_interval?.as_secs_f64())
    });
    each.gauge(
        "verification_checksums_only",
        "1 if backups are encrypted and the daemon has no key to verify their contents",
        |it| Some(it.settings.is_keyless || it.figures.was_checksums_only),
    );
    each.time(
        "drill_last_success_timestamp_seconds",
        "Start time of the last drill that passed",
        |it| it.drilled,
    );
    each.float("drill_recovery_seconds", "Recovery time of the last drill that passed", |it| {
        it.figures.recovery_seconds
    });
    each.float("drill_interval_seconds", "Interval of the drill schedule", |it| {
        Some(it.settings.drill_interval?.as_secs_f64())
    });
    each.gauge("drill_failed", "1 if the last drill failed", |it| Some(it.drill?.cause.is_some()));
}

fn add_store(each: &mut Places<'_>) {
    each.gauge("store_up", "0 while the store is unreachable or rejects writes", |it| it.store_up);
    each.gauge("store_bytes", "Total size of the cluster's backups in the store", |it| {
        Some(it.listed()?.stored_bytes)
    });
    each.gauge("store_backups", "Number of the cluster's backups in the store", |it| {
        Some(it.listed()?.backups)
    });
    each.gauge("store_create_only", "1 if the store supports conditional writes", |it| {
        it.figures.create_only
    });
    each.counter("repositories_created", "Repositories created because none existed", |it| {
        it.figures.repositories_created
    });
    each.gauge(
        "retention_min_backups",
        "Minimum number of verified backups that retention keeps",
        |it| it.settings.min_backups,
    );
    each.counter("prune_removed_backups", "Backups deleted by the retention policy", |it| {
        it.figures.pruned_backups
    });
    each.time("prune_last_success_timestamp_seconds", "Time of the last successful prune", |it| {
        it.figures.last_prune
    });
    each.gauge(
        "prune_locked_objects",
        "Locked objects that the latest prune could not delete",
        |it| it.figures.locked_objects,
    );
}
