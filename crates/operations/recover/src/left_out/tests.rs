use super::{SplitRisk::*, *};

/// One member for each letter, which is its host. Upper case marks a learner.
fn members(hosts: &str, first_id: u64) -> Vec<Member> {
    let member = |host: char| Member {
        id: MemberId(first_id + u64::from(host)),
        is_learner: host.is_uppercase(),
        ..member_at(vec![format!("https://{host}:2380")])
    };
    hosts.chars().map(member).collect()
}

#[test]
fn only_a_running_majority_of_the_same_cluster_is_refused() {
    let lists = |hosts, has_quorum| Some((members(hosts, 0), has_quorum));
    let stranger = |hosts| Some((members(hosts, 1000), true));
    // The recovered hosts and, after a slash, those that they replace; a recorded list, the
    // open peer ports, b's response, --unrelated-hosts.
    for (case, included, recorded, open, response, unrelated, expected) in [
        ("all included", "abc", "abc", "", None, "", None),
        ("serving", "a", "abc", "bc", lists("abc", true), "", Some(Serving)),
        ("no override", "a", "abc", "bc", lists("abc", true), "bc", Some(Serving)),
        ("grown", "a", "ab", "b", lists("abcde", true), "", Some(Serving)),
        ("electing", "a", "abc", "bc", lists("abc", false), "", Some(Serving)),
        ("one survivor", "a", "abc", "b", lists("abc", false), "", Some(Unreached)),
        ("silent", "a", "abc", "", None, "", Some(Unreached)),
        ("minority", "ac", "abc", "b", lists("abc", true), "", Some(Minority)),
        ("half", "a", "ab", "b", None, "", Some(Minority)),
        ("learner", "a", "abC", "bc", None, "", Some(Minority)),
        ("only ports", "a", "abc", "bc", None, "", Some(Running)),
        ("only ports, reused", "a", "abc", "bc", None, "bc", None),
        ("removed", "a", "abc", "bc", lists("bc", true), "", Some(Running)),
        ("removed for good", "a", "abc", "bc", lists("bc", true), "bc", Some(Separate)),
        ("reused", "a", "abc", "bc", stranger("bc"), "", Some(Separate)),
        ("rehearsal", "x", "abc", "abc", lists("abc", true), "", Some(Separate)),
        ("rehearsal, only ports", "x", "abc", "abc", None, "", Some(Separate)),
        ("new hosts", "x", "abc", "", None, "", Some(Unreached)),
        ("replaced and lost", "x/b", "b", "", None, "", None),
        ("replaced, but running", "x/b", "b", "b", None, "", Some(Running)),
        ("replaced, but serving", "x/b", "b", "b", lists("b", true), "", Some(Serving)),
        ("replaced and reused", "x/b", "b", "b", stranger("b"), "b", Some(Separate)),
        ("one of three replaced", "x/a", "abc", "", None, "", Some(Unreached)),
        ("one replaced, one unreached", "xc/a", "abc", "", None, "", Some(Unreached)),
        ("the other two serve", "x/a", "abc", "bc", lists("abc", true), "", Some(Serving)),
        ("two of three replaced", "xy/ac", "abc", "b", lists("abc", false), "", Some(Minority)),
    ] {
        let (included, replaced) = included.split_once('/').unwrap_or((included, ""));
        let probe = |host: char| {
            let (members, has_quorum) =
                response.clone().filter(|_| host == 'b').unwrap_or_default();
            (
                format!("{host}:2380"),
                Probe { is_open: true, members, has_quorum, ..Probe::default() },
            )
        };
        let found = LeftOut {
            included: members(included, 0).iter().flat_map(addresses).collect(),
            replaced: members(replaced, 0).iter().flat_map(addresses).collect(),
            lists: vec![MemberList { source: String::new(), members: members(recorded, 0) }],
            probes: open.chars().map(probe).collect(),
            ..LeftOut::default()
        };
        let unrelated = Vec::from_iter(unrelated.chars().map(String::from));
        assert_eq!(found.judge(&unrelated).map(|(risk, _)| risk), expected, "{case}");
    }
}

#[test]
fn silent_hosts_are_named_if_they_could_form_a_quorum() {
    // The recovered hosts, a recorded list, the latest members, and the hosts that refuse or accept
    // connections to the peer port.
    for (case, included, recorded, current, refusing, open, expected) in [
        ("majority", "a", "abc", "abc", "", "", "bc"),
        ("minority", "ab", "abc", "abc", "", "", ""),
        ("one of them runs", "a", "abc", "abc", "", "b", "c"),
        ("removed and gone", "a", "abc", "a", "", "", ""),
        ("removed, but up", "a", "abc", "a", "bc", "", "bc"),
        ("another cluster", "x", "abc", "abc", "abc", "", ""),
    ] {
        let list_addresses = |hosts| members(hosts, 0).iter().flat_map(addresses).collect();
        let probe = |host: char| {
            let is_open = open.contains(host);
            let is_refused = refusing.contains(host);
            (format!("{host}:2380"), Probe { is_open, is_refused, ..Probe::default() })
        };
        let found = LeftOut {
            included: list_addresses(included),
            current: list_addresses(current),
            lists: vec![MemberList { source: String::new(), members: members(recorded, 0) }],
            probes: recorded.chars().map(probe).collect(),
            ..LeftOut::default()
        };
        assert_eq!(String::from_iter(found.list_silent_hosts(&[])), expected, "{case}");
    }
}

#[test]
#[cfg(target_endian = "little")]
fn connections_are_parsed_from_both_tables() {
    for prefix in ["", "0000000000000000FFFF0000"] {
        let line = format!("  1: {prefix}0100000A:094C {prefix}0200000A:C350 01");
        let (to, from) = on_host::parse_connection(&line).unwrap();
        assert_eq!(format!("{to} {from}"), "10.0.0.1:2380 10.0.0.2");
    }
    assert_eq!(on_host::parse_connection("  sl  local_address rem_address"), None);
}
