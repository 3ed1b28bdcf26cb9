//! Tests that a restore runs once, only if it can be verified, and loses no revision or write.

use super::{
    tests::{World, set_of},
    *,
};
use crate::{
    restore::{record, target::Contact},
    volume::BuiltData,
};
use etcd_live::Member;
use k8s_openapi::api::{
    apps::v1::StatefulSetStatus,
    core::v1::{Container, Probe},
};

const BILLION: i64 = 1_000_000_000;

type Change = fn(&mut World);

fn settle(world: &mut World) -> RestorePhase {
    (0..20).for_each(|number| world.turn(number));
    world.phase()
}

fn copy_of_finished_restore() -> World {
    let mut world = World::of_set();
    let claim = world.seen.claims.get_mut("data-etcd-2").unwrap();
    // As it is stored on claims: the key must not change between releases.
    claim
        .annotations
        .insert("lifeboat.dev/restored-ee9a50636716fce2".to_owned(), "earlier".to_owned());
    world
}

#[test]
fn a_copy_of_a_restore_needs_a_confirmation_that_no_other_copy_can_have() {
    let cases: [(Change, RestorePhase); 7] = [
        (|_| {}, Pending),
        (|w| w.restore.spec.ready_seconds = 99, Pending),
        (|w| w.restore.spec.confirm = None, Pending),
        (|w| w.restore.spec.confirm = Some("etcd@fedcba9876".to_owned()), Pending),
        (|w| w.restore.spec.confirm = Some("etcd@0123456789".to_owned()), Succeeded),
        (|w| w.restore.metadata.name = Some("other".to_owned()), Succeeded),
        (|w| w.restore.spec.source.store.as_mut().unwrap().at = "revision:5".to_owned(), Succeeded),
    ];
    for (change, expected) in cases {
        let mut world = copy_of_finished_restore();
        change(&mut world);
        assert_eq!(settle(&mut world), expected, "{}", record::restore_key(&world.restore));
        assert_eq!(world.message().contains("\"etcd@0123456789\""), expected == Pending);
    }

    // The claims are restored after the EtcdRestore.
    let mut world = World::of_set();
    world.until(Checking).seen.claims = copy_of_finished_restore().seen.claims;
    assert_eq!(settle(&mut world), Pending);
}

#[test]
fn the_revision_passes_the_store_the_members_and_every_volume() {
    for (store, live, volumes, expected, builds) in [
        (7, 9, [12, 12, 11], 9, 3),
        (3 * BILLION, 0, [0, 0, 0], 3 * BILLION, 3),
        (7, BILLION + 9, [BILLION + 12; 3], BILLION + 9, 3),
        (7, 0, [BILLION + 9, BILLION + 12, 0], BILLION + 9, 6),
        (7, 0, [0, 0, BILLION + 9], BILLION + 9, 6),
        (7, 0, [BILLION, 0, 5 * BILLION], 5 * BILLION, 9),
    ] {
        let mut world = World::of_set();
        world.seen.source.as_mut().unwrap().as_mut().unwrap().highest = Revision(store);
        world.seen.target =
            Some(Ok(TargetSurvey { revision: Revision(live), ..Default::default() }));
        world.until(Building);
        let mut started = 0;
        for _ in 0..20 {
            let decision = decide_next(&world.restore, &world.seen, world.now);
            let revision = Revision(decision.status.highest_revision.unwrap().0 + BILLION);
            world.restore.status = Some(decision.status);
            for action in decision.actions {
                world.done(action.clone());
                if let RestoreAction::StartJob(VolumeStep::Build, index) = action {
                    let old_revision = Some(Revision(volumes[index]));
                    let built =
                        Some(BuiltData { revision, hash_kv: 5, old_revision, last_write: None });
                    let report = VolumeReport { built, ..VolumeReport::default() };
                    world
                        .seen
                        .jobs
                        .insert((VolumeStep::Build, index), JobProgress::Succeeded(report));
                    started += 1;
                }
            }
        }
        let found = (world.phase(), world.status().restored_revision, started);
        assert_eq!(found, (Swapping, Some(Revision(expected + BILLION)), builds), "{volumes:?}");
    }
}

#[test]
fn the_revision_passes_that_of_the_clock() {
    let mut world = World::of_set();
    world.now = "2027-01-01T00:00:00Z".parse().unwrap();
    world.until(Building);
    assert!(world.status().highest_revision >= Some(Revision(3_153_600_000_000)));
}

fn survey(world: &mut World) -> &mut TargetSurvey {
    world.seen.target.as_mut().unwrap().as_mut().unwrap()
}

fn container(world: &mut World) -> &mut Container {
    let spec = world.seen.set.as_mut().unwrap().spec.as_mut().unwrap();
    &mut spec.template.spec.as_mut().unwrap().containers[0]
}

fn with_ready_pods(ready: i32) -> World {
    let mut world = World::of_set();
    let status = StatefulSetStatus { ready_replicas: Some(ready), ..Default::default() };
    world.seen.set.as_mut().unwrap().status = Some(status);
    container(&mut world).args = Some(vec!["--listen-client-urls=http://$(IP):2379".to_owned()]);
    let contacts = vec![Contact::Reached; 3];
    world.seen.target = Some(Ok(TargetSurvey { contacts, ..TargetSurvey::default() }));
    world
}

fn member(name: &str, url: &str) -> Vec<Member> {
    vec![Member { name: name.to_owned(), peer_urls: vec![url.to_owned()], ..Member::default() }]
}

#[test]
fn etcd_is_not_stopped_for_settings_that_cannot_verify_it_but_a_dead_cluster_is_restored() {
    let closed: Change = |w| survey(w).contacts[1] = Contact::Closed(2379, "refused".to_owned());
    let unknown: Change = |w| survey(w).contacts[1] = Contact::NotEtcd("no host".to_owned());
    let blocked: Change = |w| {
        container(w).readiness_probe = Some(Probe::default());
        survey(w).contacts[1] = Contact::Closed(2379, "timed out".to_owned());
    };
    let cases: [(i32, Change, Option<&str>); 13] = [
        (3, |w| survey(w).members = member("etcd-1", "http://etcd-1.etcd:2380"), None),
        (0, |w| survey(w).contacts.clear(), None),
        (3, closed, None),
        (2, unknown, None),
        (2, blocked, None),
        (3, unknown, Some("no host")),
        (3, blocked, Some("timed out")),
        (3, |w| survey(w).contacts[0] = Contact::Closed(2397, "refused".into()), Some("refused")),
        (1, |w| survey(w).contacts[2] = Contact::Rejected("password".into()), Some("password")),
        (3, |w| survey(w).contacts.truncate(1), Some("1 endpoints for 3 members")),
        (3, |w| survey(w).members = member("m1", "http://m1:2380"), Some("another cluster")),
        (3, |w| survey(w).members = member("etcd-1", "http://staging:2380"), Some("peer URL")),
        (
            0,
            |w| set_of(&mut w.restore).cluster.stateful_set.as_mut().unwrap().name = "x".into(),
            Some("names StatefulSet \"x\""),
        ),
    ];
    for (ready, change, obstacle) in cases {
        let mut world = with_ready_pods(ready);
        change(&mut world);
        if let Some(obstacle) = obstacle {
            assert_eq!(settle(&mut world), Checking, "{obstacle}");
            assert!(world.message().contains(obstacle), "{}", world.message());
            assert_eq!(world.message().contains("skip-target-check"), obstacle != "peer URL");
            let annotations = world.restore.annotations_mut();
            annotations.insert("lifeboat.dev/skip-target-check".to_owned(), "true".to_owned());
        }
        assert_eq!(settle(&mut world), Succeeded, "{}", world.message());
    }
}

#[test]
fn a_backup_with_authentication_needs_a_user_even_if_the_cluster_is_down() {
    let mut world = with_ready_pods(0);
    world.until(Checking).turn(0);
    let report = VolumeReport { has_auth: Some(true), ..VolumeReport::default() };
    world.seen.jobs.insert((VolumeStep::Probe, 0), JobProgress::Succeeded(report));
    assert_eq!(settle(&mut world), Checking);
    set_of(&mut world.restore).cluster.auth_secret_name = Some("root".to_owned());
    assert_eq!(settle(&mut world), Succeeded);
}

#[test]
fn a_restore_that_disables_authentication_warns() {
    for has_auth in [None, Some(true), Some(false)] {
        let mut world = World::of_set();
        set_of(&mut world.restore).cluster.auth_secret_name = Some("root".to_owned());
        world.until(Checking).turn(0);
        let report = VolumeReport { has_auth, ..VolumeReport::default() };
        world.seen.jobs.insert((VolumeStep::Probe, 0), JobProgress::Succeeded(report));
        let warning = conditions::get(&world.run().status().conditions, SOURCE_WARNING);
        assert_eq!(warning.is_some(), has_auth == Some(false));
    }
}

#[test]
fn a_restore_that_has_waited_for_a_day_does_not_start_when_its_secret_appears() {
    let mut world = World::of_set();
    world.seen.target = Some(Err(Failure::settings("Secret not found", "create it")));
    assert_eq!(settle(&mut world), Checking);
    world.now += jiff::SignedDuration::from_hours(24);
    world.seen.target = None;
    assert_eq!(world.run().phases, [Checking, Failed]);
    assert!(world.message().contains("Secret not found"), "{}", world.message());
}

#[test]
fn a_restored_cluster_that_serves_is_rolled_back_only_if_nothing_was_written() {
    for is_deleted in [false, true] {
        let mut world = World::of_set();
        set_of(&mut world.restore).suspend_deployment = Some("owner".to_owned());
        world.faults = vec!["etcd-2: not healthy".to_owned()];
        world.until(Verifying);
        world.restore.metadata.deletion_timestamp = is_deleted.then_some(Time(world.now));
        world.seen.served_revision = Some(Revision(1007));
        world.clone().run().is_as_before();

        world.seen.served_revision = Some(Revision(1008));
        assert!(world.run().message().starts_with("NotRolledBack"), "{}", world.message());
        assert!(runs_on_new_data(world.status(), &world.seen));
        assert_eq!(world.seen.deployment.unwrap().wanted, 1);
        assert_eq!(world.restore.metadata.finalizers, None);
    }
}

#[test]
fn a_rollback_reports_the_writes_that_it_finds_in_the_volumes() {
    for (last, expected) in [
        (Some(1007), None),
        (Some(1009), Some("revisions 1008 to 1009")),
        (None, Some("any writes")),
    ] {
        let mut world = World::of_set();
        world.faults = vec!["no response".to_owned()];
        let report = VolumeReport { undone_revision: last.map(Revision), ..Default::default() };
        world
            .until(RollingBack)
            .seen
            .jobs
            .insert((VolumeStep::Undo, 1), JobProgress::Succeeded(report));
        let message = world.run().message();
        let condition = conditions::get(&world.status().conditions, WRITES_DISCARDED);
        assert_eq!(condition.is_some(), expected.is_some(), "{message}");
        assert!(message.contains(expected.unwrap_or("etcd is serving")), "{message}");
    }
}

#[test]
fn a_deleted_restore_outlives_its_stateful_set_only_for_swapped_data() {
    for phase in [Checking, Stopping, Building, Swapping, Starting, Verifying] {
        // The claims are deleted with the namespace, but not with a Helm release.
        for are_claims_deleted in [true, false] {
            let mut world = World::of_set();
            world.until(phase).restore.metadata.deletion_timestamp = Some(Time(world.now));
            let mut seen =
                ObservedState { claims: world.seen.claims.clone(), ..Default::default() };
            seen.claims.values_mut().for_each(|claim| claim.is_ending = are_claims_deleted);
            for _ in 0..3 {
                let decision = decide_next(&world.restore, &seen, world.now);
                world.restore.status = Some(decision.status);
                decision.actions.into_iter().for_each(|action| world.done(action));
            }
            let is_released = world.restore.finalizers().is_empty();
            assert_eq!(is_released, are_claims_deleted || phase < Swapping, "{phase:?}");
        }
    }
}
