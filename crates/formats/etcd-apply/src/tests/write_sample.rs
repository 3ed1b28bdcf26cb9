//! A backup's writes, compared with the log of a member that is ahead of it.

use super::harness::World;
use super::split::a_request;
use super::*;
use proptest::prelude::*;

fn put_keys(world: World, prefix: &str, count: usize) -> World {
    let puts = (0..count).map(|number| Request::Put(put(&format!("{prefix}{number}"), "value")));
    puts.fold(world, World::log)
}

#[test]
fn reverted_member_is_found_while_its_log_reaches_back() {
    let image = put_keys(World::new(), "old", 20);
    let backup = put_keys(image.clone(), "lost", 3);
    let continued = put_keys(backup.clone(), "new", 5);
    let reverted = put_keys(image, "new", 5);
    for (purged, is_found) in [(0, true), (10, true), (21, false)] {
        assert_eq!(reverted.lacks_write_of(&backup, purged), is_found, "{purged}");
        assert!(!continued.lacks_write_of(&backup, purged), "{purged}");
    }
}

proptest! {
    #[test]
    fn complete_log_has_the_writes_of_each_earlier_state(
        requests in prop::collection::vec(a_request(), 1..40),
        backed_up: prop::sample::Index,
    ) {
        let log = |requests: &[Request]| requests.iter().cloned().fold(World::new(), World::log);
        let member = log(&requests);
        prop_assume!(member.apply().is_ok());
        let backup = log(&requests[..backed_up.index(requests.len())]);
        prop_assert!(!member.lacks_write_of(&backup, 0));
    }
}
