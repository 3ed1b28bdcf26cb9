//! Restores on other hosts, and the tree that `list` draws.

use super::{list, writers::Site};
use crate::{
    history::HistoryCatalog,
    lineage::{BranchStart, Holds},
    listing::Listing,
};
use units::Revision;

fn run(script: &str) -> (Site, Listing) {
    let site = Site::run(script, false);
    let listing = list(&site.manifests, &site.annotations);
    (site, listing)
}

#[test]
fn original_stays_open_and_pinned_until_the_move_is_settled() {
    for (script, is_open) in [
        ("good save restore new-host b", true),
        ("good save restore new-host b month b month b", true),
        ("good etcdutl-bump new-host b", true),
        ("good save restore new-host b old-release b", true),
        ("good save restore new-host b save restore b", true),
        ("good save restore new-host b save restore new-host b", true),
        ("b save restore original-is-lost good etcdutl-bump new-host b", true),
        ("b save restore original-is-lost good save restore new-host b", true),
        ("b save restore new-host b confirm good save restore new-host b", true),
        ("good save restore b", false),
        ("good save restore original-is-lost new-host b b", false),
        ("good save restore new-host b confirm b", false),
        ("good save restore new-host b save restore first-host b", false),
        ("good save old-release restore new-host b old-release b b", false),
    ] {
        let (site, mut listing) = run(script);
        let (mut catalog, losses) = (HistoryCatalog::default(), &listing.lineage.losses);
        let several =
            catalog.find_several_lines(&listing, (&[], losses), Some("third"), site.now());
        let oldest = several.map(|several| several.lines[1].backup);
        assert_eq!(oldest, site.good.filter(|_| is_open), "{script}");

        Holds::plan(&mut listing, &mut catalog, site.now());
        let pins = listing.pins.on(site.good.unwrap());
        assert_eq!(pins.len(), usize::from(is_open), "{script}");
        assert!(pins.iter().all(|pin| pin.starts_with("lifeboat-original-")), "{pins:?}");
    }
}

#[test]
fn branch_has_the_parent_whose_data_it_started_with() {
    use BranchStart::{First, OlderData, OtherData, Restored};
    let restored = Restored(Some(Revision(301)));
    for (script, expected) in [
        ("b few b", vec![(None, First, 2)]),
        ("save b few b swap b", vec![(None, First, 2), (Some(0), OlderData, 1)]),
        ("b save empty b swap few b", vec![(None, First, 2), (None, OtherData, 1)]),
        (
            "b save empty few b restore b b",
            vec![(None, First, 1), (None, OtherData, 1), (Some(0), restored, 2)],
        ),
    ] {
        let (_, listing) = run(script);
        let branches = listing.list_branches().into_iter();
        let found = Vec::from_iter(branches.map(|it| (it.parent, it.start, it.backups.len())));
        assert_eq!(found, expected, "{script}");
    }
}

#[test]
fn recovery_that_has_not_read_the_repository_leaves_its_later_writes_open() {
    for (script, is_lost) in [
        ("save few good restore unasked b b", true),
        // The other host has also missed an earlier recovery.
        ("b save restore few good restore unasked b", true),
        ("save few good restore b", false),
        ("few save good restore unasked b", false),
        ("save few good restore unasked b confirm b", false),
        ("save few good restore unasked b restore b", false),
    ] {
        let (site, mut listing) = run(script);
        let losses = Holds::plan(&mut listing, &mut HistoryCatalog::default(), site.now()).losses;
        let pins = listing.pins.on(site.good.unwrap());
        let is_held = pins.iter().any(|pin| pin.starts_with("lifeboat-original-"));
        assert_eq!(is_held, is_lost, "{script}");
        let lost = losses.find_certain().map(|loss| loss.before.backup);
        assert_eq!(lost, site.good.filter(|_| is_lost), "{script}");
    }
}
