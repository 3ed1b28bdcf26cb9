use crate::{
    facts::Observations,
    live::{
        FaultKind::{Denied, Hangs, Kine, Proxy, Refused, Silent, Stalled, Tls},
        ListedMember,
    },
    tests::{REBUILD, REBUILD_FROM_M1, REBUILD_FROM_M3, REPLACE_M3, listed},
};
use advice::FailureKind::{ClusterUnreachable, Damaged, Failed};
use etcd_schema::{ClusterId, MemberId};
use serde_json::json;
use units::Revision;

fn raise_alarm(seen: &mut Observations, alarm: &str) {
    seen.states_mut().for_each(|state| state.alarms.push(format!("memberID:1 alarm:{alarm}")));
}

const DOCTOR: &str = "lifeboat doctor";
const REBUILD_ALONE: &str = "lifeboat recover run --discover m1.test";
const REBUILD_WITHOUT_OTHERS: &str = "lifeboat recover run c.yaml --lost-hosts m2.test,m3.test";

#[test]
fn one_failed_member_is_reported_by_how_it_fails() {
    for (fault, findings, commands, state) in [
        (Refused, "member_down m3", &[REPLACE_M3][..], "no_response"),
        (Silent, "member_down m3", &[], "no_response"),
        (Hangs, "member_down m3", &[], "no_response"),
        (Stalled, "member_down m3", &[], "not_serving"),
        (Tls, "access_denied m3", &[], "no_response"),
        (Denied, "login_required", &[], "access_denied"),
        (Proxy, "unknown_endpoint m3", &[], "not_a_member"),
        (Kine, "unknown_endpoint m3", &[], "not_a_member"),
    ] {
        let mut seen = Observations::healthy(3);
        seen.fail(2, fault);
        let diagnosis = seen.assert_findings(findings, commands);
        let states: Vec<_> = diagnosis.members.iter().map(|member| member.state).collect();
        assert_eq!(states, ["leader", "follower", state], "{fault:?}");
        assert_eq!((diagnosis.has_quorum, diagnosis.failure()), (Some(true), Some(Failed)));
    }
}

#[test]
fn a_backup_is_the_cure_for_quorum_loss_only_without_a_survivor() {
    let two_down = "no_quorum, member_down m2, member_down m3";
    let all_down = "no_quorum, member_down m1, member_down m2, member_down m3";
    for (faults, findings, commands, has_quorum, failure) in [
        ([Stalled, Refused, Silent], two_down, &[REBUILD][..], Some(false), Failed),
        ([Stalled; 3], "no_quorum", &[], Some(false), Failed),
        ([Hangs; 3], all_down, &[], Some(false), ClusterUnreachable),
        // Members that reject doctor may well have quorum.
        ([Tls; 3], "access_denied", &[], None, Failed),
        ([Denied; 3], "login_required", &[], None, Failed),
    ] {
        let mut seen = Observations::healthy(3);
        for (index, fault) in faults.into_iter().enumerate() {
            seen.fail(index, fault);
        }
        let diagnosis = seen.assert_findings(findings, commands);
        assert_eq!((diagnosis.has_quorum, diagnosis.failure()), (has_quorum, Some(failure)));
    }
}

#[test]
fn rebuild_without_unreached_members_is_only_an_alternative() {
    for (fault, has_quorum) in [(Silent, None), (Refused, Some(false))] {
        let mut seen = Observations { cluster_file: None, ..Observations::healthy(3) };
        seen.fail(0, Stalled);
        for index in [1, 2] {
            seen.fail(index, fault);
            seen.members[index].local = None;
        }
        let diagnosis = seen.assert_findings(
            "no_quorum, member_down m2, member_down m3",
            &[DOCTOR, DOCTOR, &format!("{REBUILD_ALONE} --lost-hosts m2.test,m3.test")],
        );
        let [cause, rest @ ..] = &diagnosis.findings[..] else { panic!() };
        assert!(cause.cure[2].only_if.as_ref().unwrap().contains("m2, m3 are each gone for good"));
        assert!(rest.iter().all(|it| it.follows_from == Some(cause.cause)));
        assert_eq!(cause.evidence.concat().contains("may still serve"), fault == Silent);
        assert_eq!((diagnosis.has_quorum, diagnosis.unchecked.len()), (has_quorum, 2));
    }
}

#[test]
fn hosts_that_fail_over_ssh_count_against_the_quorum_only_with_a_stalled_member() {
    let mut seen = Observations::healthy(3);
    for member in &mut seen.members[1..] {
        (member.live, member.host_error) = (None, Some("no response".into()));
    }
    seen.assert_findings(
        "host_unreachable m2, host_unreachable m3",
        &["etcdctl --endpoints m1 member remove 2", "etcdctl --endpoints m1 member remove 3"],
    );
    seen.fail(0, Stalled);
    let diagnosis = seen.assert_findings(
        "no_quorum, host_unreachable m2, host_unreachable m3",
        &[REBUILD_WITHOUT_OTHERS],
    );
    assert_eq!(diagnosis.has_quorum, None);
}

#[test]
fn a_stalled_member_whose_peers_were_not_queried_reports_the_quorum() {
    let mut seen = Observations::healthy(3);
    seen.members.truncate(1);
    seen.fail(0, Stalled);
    assert_eq!(
        seen.assert_findings("no_quorum", &[DOCTOR, DOCTOR, REBUILD_WITHOUT_OTHERS]).has_quorum,
        None
    );
}

#[test]
fn the_only_member_is_stopped_and_examined_if_it_does_not_serve() {
    let mut seen = Observations::healthy(1);
    seen.fail(0, Stalled);
    seen.assert_findings("member_down m1", &["lifeboat doctor"]);
}

#[test]
fn a_member_that_would_remove_the_others_at_its_next_start_is_a_fault() {
    let mut seen = Observations::healthy(3);
    seen.members[0].local.as_mut().unwrap().forces_new_cluster = true;
    assert!(!seen.assert_findings("forced_new_cluster m1", &[]).healthy);
}

#[test]
fn a_member_that_was_not_queried_is_judged_by_the_links_of_its_peers() {
    for (links, findings, commands, unchecked) in [
        (
            Some(vec![]),
            "member_down m3",
            &[DOCTOR, "etcdctl --endpoints m1 member remove 3"][..],
            0,
        ),
        (Some(vec![MemberId(3)]), "", &[], 1),
        (None, "", &[], 1),
    ] {
        let mut seen = Observations::healthy(3);
        seen.members.pop();
        seen.states_mut().for_each(|state| state.linked_peers.clone_from(&links));
        assert_eq!(seen.assert_findings(findings, commands).unchecked.len(), unchecked);
    }
}

#[test]
fn a_member_that_never_started_is_removed_if_there_is_quorum() {
    let remove = format!("etcdctl --endpoints m1 member remove {}", MemberId(9));
    for (size, fault, command) in [(3, None, &*remove), (1, Some(Stalled), REBUILD)] {
        let mut seen = Observations::healthy(size);
        let added = ListedMember { name: String::new(), client_urls: Vec::new(), ..listed(9) };
        seen.states_mut().for_each(|state| state.members.push(added.clone()));
        if let Some(fault) = fault {
            seen.fail(0, fault);
        }
        seen.assert_findings("member_never_started", &[command]);
    }
}

#[test]
fn a_member_of_another_cluster_may_be_kept_if_it_has_the_higher_revision() {
    let either = &[REBUILD_FROM_M3, REPLACE_M3][..];
    for (revision, commands) in [(1, &[REPLACE_M3][..]), (100, &[REPLACE_M3]), (101, either)] {
        let mut seen = Observations::healthy(3);
        let state = seen.states_mut().last().unwrap();
        state.cluster_id = ClusterId(2);
        state.revision = Revision(revision);
        state.members = vec![listed(3)];
        seen.assert_findings("other_cluster m3", commands);
    }
}

#[test]
fn the_majority_of_hashes_decides_which_member_is_corrupt() {
    let disarm = "etcdctl --endpoints m1 alarm disarm";
    let choose = [REBUILD_FROM_M1, "lifeboat recover run c.yaml --from-member m2", REBUILD_FROM_M3];
    // A member without a hash is down.
    for (hashes, has_alarm, findings, commands) in [
        ([Some(7), Some(7), Some(7)], false, "", &[][..]),
        ([Some(7), Some(7), Some(8)], false, "data_differs m3", &[REPLACE_M3]),
        ([Some(7), Some(7), Some(8)], true, "data_differs m3", &[REPLACE_M3]),
        ([Some(7), Some(7), None], true, "data_differs m3", &[REPLACE_M3]),
        ([Some(7), Some(7), Some(7)], true, "data_differs", &[disarm]),
        ([Some(7), Some(8), Some(9)], false, "data_differs", &choose),
        ([Some(7), Some(8), None], true, "data_differs, member_down m3", &["lifeboat doctor"]),
    ] {
        let mut seen = Observations::healthy(3);
        for (index, hash) in hashes.into_iter().enumerate() {
            let Some(hash) = hash else {
                seen.fail(index, Refused);
                continue;
            };
            let hash = json!({"revision": 100, "compact_revision": 0, "hash": hash});
            seen.live_mut(index).hash = serde_json::from_value(hash).unwrap();
        }
        if has_alarm {
            raise_alarm(&mut seen, "CORRUPT");
        }
        let failure = seen.assert_findings(findings, commands).failure();
        assert_eq!(failure, (!findings.is_empty()).then_some(Damaged));
    }
}

#[test]
fn an_outlier_with_keys_that_the_majority_lacks_is_not_replaced_without_asking() {
    for (own_keys, commands) in
        [([1, 1], &[REPLACE_M3][..]), ([1, 3], &[REBUILD_FROM_M3, REPLACE_M3])]
    {
        let mut seen = Observations::healthy(3);
        for (index, (hash, keys)) in
            [(7, [1, 2]), (7, [1, 2]), (8, own_keys)].into_iter().enumerate()
        {
            let hash = json!({"revision": 100, "compact_revision": 0, "hash": hash});
            seen.live_mut(index).hash = serde_json::from_value(hash).unwrap();
            seen.live_mut(index).key_digests = Some(keys.into());
        }
        seen.assert_findings("data_differs m3", commands);
    }
}

#[test]
fn a_stalled_member_that_is_ahead_of_the_leader_is_no_network_fault() {
    let mut seen = Observations::healthy(3);
    seen.fail(2, Stalled);
    seen.states_mut().last().unwrap().revision = Revision(120);
    seen.assert_findings("other_cluster m3", &[REBUILD_FROM_M3, REPLACE_M3]);
}

#[test]
fn a_full_database_is_defragmented_only_while_all_members_serve() {
    let mut seen = Observations::healthy(3);
    raise_alarm(&mut seen, "NOSPACE");
    seen.assert_findings("database_full", &["lifeboat doctor --fix"]);
    assert!(seen.can_defragment());

    seen.fail(2, Stalled);
    seen.assert_findings("database_full, member_down m3", &["lifeboat doctor --fix"])
        .assert_mentions(&["all members must serve"]);
    assert!(!seen.can_defragment());
}

#[test]
fn members_with_equal_ids_are_separate_clusters_if_they_list_only_themselves() {
    let mut seen = Observations::healthy(3);
    for (state, number) in seen.states_mut().zip(1..) {
        (state.id, state.revision) = (MemberId(1), Revision(100 + number as i64));
        state.members = vec![ListedMember { id: MemberId(1), ..listed(number) }];
    }
    seen.assert_findings("other_cluster", &[REBUILD_FROM_M3]);
    seen.cluster_file = None;
    let rebuild = "lifeboat recover run --from-member m3 --discover m1.test,m2.test,m3.test";
    seen.assert_findings("other_cluster", &[rebuild]);
}

#[test]
fn a_forced_member_with_its_own_leader_is_in_another_cluster() {
    let mut seen = Observations::healthy(3);
    let state = seen.states_mut().last().unwrap();
    (state.leader, state.members) = (Some(MemberId(3)), vec![listed(3)]);
    seen.assert_findings("other_cluster m3", &[REPLACE_M3]);
}

#[test]
fn only_a_cluster_with_under_half_of_its_initial_members_is_a_warning() {
    for (size, initial, findings) in [(1, 3, "members_disagree"), (1, 2, ""), (3, 4, "")] {
        let mut seen = Observations::healthy(size);
        let pairs = (1..=initial).map(listed).map(|it| (it.name, it.peer_urls[0].clone()));
        seen.members[0].local.as_mut().unwrap().initial_cluster = pairs.collect();
        assert!(seen.assert_findings(findings, &[]).healthy);
    }
}

#[test]
fn an_unseen_member_that_cannot_have_quorum_is_omitted_from_a_rebuild() {
    let mut seen = Observations { cluster_file: None, ..Observations::healthy(2) };
    seen.fail(0, Stalled);
    seen.fail(1, Silent);
    seen.members[1].local = None;
    seen.assert_findings("no_quorum, member_down m2", &[DOCTOR, REBUILD_ALONE]);
    // A member that waits for quorum may have been emptied.
    seen.fail(1, Hangs);
    let diagnosis = seen.assert_findings("no_quorum, member_down m2", &[DOCTOR, REBUILD_ALONE]);
    diagnosis.assert_mentions(&["m2 is gone for good or has no revision above"]);
}

#[test]
fn a_second_lost_member_is_removed_before_a_replacement() {
    let mut seen = Observations::healthy(5);
    [2, 4].into_iter().for_each(|index| seen.fail(index, Refused));
    let remove = |id| format!("etcdctl --endpoints m1 member remove {}", MemberId(id));
    let replace_m5 = "lifeboat recover replace c.yaml m5";
    let commands = [REPLACE_M3, &remove(5), REPLACE_M3, replace_m5, &remove(3), replace_m5];
    let diagnosis = seen.assert_findings("member_down m3, member_down m5", &commands);
    diagnosis.assert_mentions(&["m3: start etcd", "m5: start etcd", "out of range` (m5)"]);
}

#[test]
fn rejected_user_is_no_evidence_against_the_quorum() {
    let mut seen = Observations::healthy(2);
    seen.fail(0, crate::live::FaultKind::Denied);
    seen.fail(1, Refused);
    assert_eq!(seen.assert_findings("login_required, member_down m2", &[]).has_quorum, None);
}
