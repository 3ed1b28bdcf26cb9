//! Manifests without a sample, as earlier releases write them. `writers` has those with one.

mod moves;
mod selection;
mod writers;

use super::*;
use crate::listing::{ListedBackup, State, Timeline, order::sort_newest_first};
use serde_json::json;

/// The ID of a member whose restore is rolled back.
const GIVEN_UP: &str = "2";

fn trace(manifests: &[Manifest]) -> Lineage {
    Lineage::of(manifests, &Annotations::default(), Timestamp::MAX)
}

fn find_shared(manifests: &[Manifest]) -> Option<SharedName> {
    list(manifests, &Annotations::default()).find_shared_name(None)
}

fn list(manifests: &[Manifest], annotations: &Annotations) -> Listing {
    let mut backups = Vec::from_iter(manifests.iter().map(|manifest| ListedBackup {
        manifest: manifest.clone(),
        generation: 0,
        state: State::Whole,
        authenticity: crate::authentication::Authenticity::Unchecked,
        is_damaged: false,
        pins: Vec::new(),
        last_check: None,
        dated: manifest.started,
        timeline: Timeline::default(),
        objects: Vec::new(),
    }));
    let lineage = Lineage::of(manifests, annotations, Timestamp::MAX);
    let Annotations { confirmed, confirmed_alone, .. } = annotations.clone();
    sort_newest_first(
        &mut backups,
        &[&confirmed[..], &confirmed_alone, &lineage.restarts].concat(),
    );
    Listing {
        backups,
        began_anew: confirmed,
        confirmed_alone,
        rolled_back: annotations.rolled_back.clone(),
        lineage,
        ..Listing::empty("prod".parse().unwrap())
    }
}

/// One backup a day, the oldest first. Each text has the endpoint, the cluster ID, a peer URL,
/// and optional words: `conflict`, or `NAME=VALUE`.
fn daily(texts: &[impl AsRef<str>]) -> Vec<Manifest> {
    let mut manifests: Vec<Manifest> = Vec::new();
    for (day, text) in texts.iter().enumerate() {
        let previous = manifests.last().map(|it| it.id);
        manifests.push(backup(day, text.as_ref(), previous));
    }
    manifests
}

fn backup(day: usize, text: &str, previous: Option<BackupId>) -> Manifest {
    let words: Vec<_> = text.split(' ').collect();
    let value = |name: &str| words.iter().find_map(|word| word.strip_prefix(name));
    let number = |name: &str| value(name).map(|it| it.parse::<u64>().unwrap());
    let revision = number("billions=").unwrap_or(0) * 1_000_000_000 + number("at=").unwrap_or(5);
    let at: Timestamp = format!("2026-11-{}T09:40:00Z", 10 + day).parse().unwrap();
    serde_json::from_value(json!({
            "format": 1, "id": BackupId::new(revision, at), "cluster": "prod", "fence": 1, "tool": "a test",
            "source": {"kind": "live", "endpoint": words[0], "member_id": "1", "member_name": "m"},
            "started": at, "finished": at, "host": value("host="), "previous": previous,
            "conflicts_with": value("conflict").and(previous),
            "etcd": {
                "cluster_id": words[1], "kubernetes_uid": value("uid="), "revision": revision,
                "members": [{"id": value("given-up").map_or("1", |_| GIVEN_UP), "name": "m", "peer_urls": [words[2]]}],
                "compact_revision": 0, "hash": 1, "total_key": 1, "live_keys": 1,
                "hash_kv": {"hash": 1, "compact_revision": 0}, "doubt": value("doubt="),
            },
            "db": {"bytes": 1, "sha256": "00"},
            "object": {"name": "db.zst", "bytes": 1, "sha256": "00"},
            "compression": {"format": "zstd", "level": 1, "frame_bytes": 1},
            "verification": {"at": at, "digest": true, "tree": true, "hash_kv": true},
        }))
        .unwrap()
}

/// Backups with the same addresses and Kubernetes UID. Each word is a revision, after a `+` for
/// each bump. `!` marks a conflict with the previous backup, `?` a member that was behind, and
/// `*` another cluster ID, and `~` a restore that the user rolls back.
fn copies(words: &str) -> Vec<Manifest> {
    let describe = |word: &str| {
        let pick = |sign: char, text: &'static str| if word.contains(sign) { text } else { "" };
        format!(
            "http://x:2379 id{} peer uid=u billions={} at={} {} {} {}",
            pick('*', "2"),
            word.matches('+').count(),
            word.trim_matches(|it: char| !it.is_ascii_digit()),
            pick('!', "conflict"),
            pick('?', "doubt=behind"),
            pick('~', "given-up"),
        )
    };
    daily(&Vec::from_iter(words.split(' ').map(describe)))
}

#[test]
fn revisions_alone_show_losses_and_copies() {
    // The backups, the revision before the reported loss, and whether the name is shared.
    for (case, backups, lost, is_shared) in [
        ("one cluster", "10 10 20 30", None, false),
        ("members that were behind", "10 9? 20 19? 30", None, false),
        ("a restore", "10 20 +10 +20", None, false),
        ("two restores", "10 +10 +20 ++20 ++30", None, false),
        ("two restores of one file", "10 +10 +20 +10 +30", Some(20), false),
        ("two rebuilds", "100 2 50 2 60", Some(100), false),
        ("a rebuild that passes the old revision", "100 2 50 150 200", Some(100), false),
        ("a rebuild, then a restore", "100 2 50 +100 +110", None, false),
        ("a rebuild, a restore and its rollback", "100 2 +150 3", Some(150), false),
        ("a rollback", "10 +10 +20~ 20 30", None, false),
        ("two rollbacks", "10 +10~ 20 ++10~ 30", None, false),
        ("a rollback, then a restore", "10 +10~ 20 ++10 ++20", None, false),
        ("a late rollback", "10 +10 +11 +12 +13 +14 +15 +16 +17 +18~ 20", None, false),
        ("a disk from before a restore", "10 +10 +18 20", Some(18), false),
        ("other data, from a rebuild or a twin", "10 20!", Some(10), false),
        ("it was a rebuild", "10 20! 30", Some(10), false),
        ("two such rebuilds", "10 20! 30 40! 50", Some(10), false),
        ("a restored copy", "10 +10 20 +20", None, true),
        ("a restored copy, in changing order", "10 +10 +20 20 30 +30", None, true),
        ("a restored copy that is first twice", "10 +10 20 +20 +30", None, true),
        ("a restored copy, then a restore", "10 +10 20 +20 30 ++30", None, false),
        ("twins whose revisions differ", "100 50 110 60", Some(100), true),
        ("twins whose hashes differ", "10 11! 12! 13! 14", Some(10), true),
        ("idle twins", "10 10! 10! 10! 10", Some(10), true),
        ("twins with two cluster IDs", "10 20* 30 40*", Some(20), true),
    ] {
        let manifests = copies(backups);
        let annotations =
            Annotations { rolled_back: vec![GIVEN_UP.to_owned()], ..Annotations::default() };
        let listing = list(&manifests, &annotations);
        let loss = listing.lineage.losses.find_certain().map(|it| it.before.revision.0 % 1000);
        let shared = listing.find_shared_name(None).map(|it| it.is_concurrent);
        assert_eq!((loss, shared), (lost, is_shared.then_some(true)), "{case}: {backups}");
    }
    let stopped = find_shared(&copies("10 +10 20 +20 30 40 50"));
    assert_eq!(stopped.map(|it| it.is_concurrent), Some(false));
}

#[test]
fn restores_and_member_changes_continue_a_cluster_and_other_clusters_do_not() {
    let (one, concurrent, earlier) = (None, Some(true), Some(false));
    let a = "http://etcd-0.etcd.a.svc:2379 id1 peer1";
    let b = "http://etcd-0.etcd.b.svc:2379 id2 peer2";
    let default = |more: &str| format!("http://127.0.0.1:2379 cdf8 http://localhost:2380 {more}");
    let (old, here, there) = (default(""), default("host=h1"), default("host=h2"));
    let kubeadm = "https://127.0.0.1:2379 id1 https://10.0.0.1:2380 host=h1";
    let first = format!("{kubeadm} uid=u1");
    let [second, third, replaced] = [2, 3, 4]
        .map(|it| format!("https://127.0.0.1:2379 id1 https://10.0.0.{it}:2380 host=h{it}"));
    let (plain, restored) = ("http://x:2379 id1 peer1", "http://y:2379 id2 peer2 billions=1");
    let cases: [(&[&str], _); _] = [
        (&[], one),
        (&[a, a], one),
        (&[a, "http://10.0.0.1:2379 restored peer1"], one),
        (&[a, "http://etcd-1.etcd.a.svc.cluster.local:2379 restored new-peer"], one),
        (&[a, "http://y:2379 id1 moved", "http://x:2379 restored moved"], one),
        (&[a, "http://alias.b.svc:2379 id1 peer1"], one),
        (&[a, "http://etcd-0.etcd.b.svc:2379 id1 peer1"], concurrent),
        (&["http://y.a.svc:2379 id2 peer2", "http://x.a.svc:2379 id1 peer1"], concurrent),
        (&[a, b, b], earlier),
        (&[a, b, a, a], concurrent),
        // Default addresses give every cluster the same ID.
        (&[&old, &here, &here], one),
        (&[&old, &here, &there, &here], concurrent),
        (&[&here, &default("host=h2 billions=1")], one),
        (&["http://db:2379 cdf8 http://localhost:2380 host=h2", &here], one),
        // A copied config file has the same endpoint.
        (&[kubeadm, "https://127.0.0.1:2379 id2 https://10.0.0.2:2380 host=h2"], concurrent),
        (&[kubeadm, "https://127.0.0.1:2379 id1 https://10.0.0.2:2380 host=h2"], one),
        (&[&first, "https://127.0.0.1:2379 id2 https://10.0.0.2:2380 host=h2 uid=u1"], one),
        // Three hosts of one cluster, one of which is then replaced.
        (&[kubeadm, &second, &third, kubeadm, &second, &replaced, kubeadm], one),
        // A restore on other hosts, after which the original continues.
        (&[plain, restored], one),
        (&[plain, restored, plain], concurrent),
        (&[restored, plain], concurrent),
        (&[restored, plain, restored], concurrent),
    ];
    for (backups, expected) in cases {
        let manifests = daily(backups);
        assert_eq!(find_shared(&manifests).map(|it| it.is_concurrent), expected, "{backups:?}");
    }
}

#[test]
fn other_data_at_the_same_addresses_is_a_loss() {
    let default = |more: &str| format!("http://127.0.0.1:2379 cdf8 http://localhost:2380 {more}");
    for (first, second, kind) in [
        ("host=h1", "host=h2", LossKind::Unknown),
        ("host=h1", "host=h1 conflict", LossKind::RolledBack),
        ("uid=u1", "uid=u2", LossKind::Reset),
    ] {
        let lineage = trace(&daily(&[default(first), default(second)]));
        assert_eq!(lineage.losses.find_reported().map(|it| it.kind), Some(kind), "{second}");
    }
}

#[test]
fn confirmation_under_shared_name_covers_no_other_loss() {
    let own = |uid: &str| format!("http://a:2379 id1 peer1 uid={uid}");
    let other = "http://b:2379 id2 peer2 uid=other".to_owned();
    let emptied_twice = daily(&[own("1"), own("2"), other, own("3")]);
    for (manifests, is_alone) in [(emptied_twice, true), (copies("100 50 110 60"), false)] {
        let (listing, last) = (list(&manifests, &Annotations::default()), &manifests[3]);
        assert!(listing.find_shared_name(None).unwrap().is_concurrent);
        let losses = &listing.lineage.losses;
        let alone = listing.find_loss_confirmed_alone(last.id, (&[], losses), last.started);
        assert_eq!(alone.map(|loss| loss.after.backup), is_alone.then_some(last.id));
    }
}
