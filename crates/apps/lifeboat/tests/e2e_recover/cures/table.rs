//! One fault or more for each cause that doctor has a cure for.

use super::{Case, ONE, THREE, TWO};
use doctor::Cause::{self, *};
use testbed::{Etcd, Security};

/// The causes that have no row, and why.
const MANUAL: &[(Cause, &str)] = &[
    (LoginRequired, "not a fault of etcd: doctor needs a user"),
    (AccessDenied, "not a fault of etcd: doctor needs other certificates or rights"),
    (NotDataDirectory, "not a fault of etcd: the argument is wrong"),
    (UnknownEndpoint, "not a fault of etcd: the argument is wrong"),
    (HostUnreachable, "not a fault of etcd: SSH does not work"),
    (NoRecentBackup, "the cures are those of `lifeboat status`"),
    (RecoveryUnfinished, "the command of the run must be repeated"),
    (DiskError, "the disk must be repaired or replaced"),
    (DiskStalled, "the disk must become faster"),
    (SlowDisk, "the disk must become faster"),
    (SlowHeartbeats, "the disk or the CPU must become faster"),
    (FrequentElections, "the disk, the CPU or the network must become faster"),
    (ClockDrift, "the hosts need NTP, and the test hosts share one clock"),
    (RecentOomKill, "the host needs more memory, and the warning ends after an hour"),
    (FileLimitNearlyReached, "the clients with many connections must be found"),
    (ClientsRejected, "the client must be found and reconfigured"),
    (VersionMismatch, "another binary must be installed"),
];

macro_rules! cures {
    ($(sample $name:ident: $cause:ident => $case:expr;)* $(all $slow:ident: $its:ident => $other:expr;)*) => {
        const TESTED: &[Cause] = &[$($cause,)* $($its,)*];
        $(#[test]
        fn $name() {
            $case.run($cause);
        })*
        $(#[test]
        #[ignore = "exhaustive: runs in ./test release"]
        fn $slow() {
            $other.run($its);
        })*
    };
}

#[test]
fn every_cause_has_a_tested_cure_or_a_reason() {
    for cause in Cause::ALL {
        let is_manual = MANUAL.iter().any(|(manual, _)| manual == cause);
        assert!(is_manual != TESTED.contains(cause), "{cause:?} needs either a row or a reason");
    }
}

const TLS: Case = Case { security: Security::Tls, ..ONE };
const REPLACE_CERTIFICATE: &[(&str, &str)] = &[("replace /etc/etcd/pki", "use_certificate good")];
const GONE: Option<&str> = Some("gone for good");
const RESET_UNIT: &str = "set_unit";

cures! {
    sample new_address_of_the_only_member: PeerAddressChanged =>
        Case { fault: "move_away; start", ..ONE };
    sample disk_is_not_mounted: DiskNotMounted =>
        Case { fault: "move_to_disk $data; start; fails; fix_changes_nothing $data", ..ONE };
    sample etcd_serves_without_its_disk: DiskNotMounted => Case {
        fault: "move_to_disk /var/lib/etcd; chown etcd: /var/lib/etcd; start; serves",
        ..ONE
    };
    sample one_of_two_hosts_is_gone: NoQuorum => Case {
        lost_hosts: 1,
        only_if: GONE,
        ..TWO
    };
    sample members_restored_apart: OtherCluster => Case {
        fault: "on_all 'etcdctl snapshot save /srv/s.db'; on_all restore_with_defaults; on_all 'start; serves'",
        only_if: Some("has the correct data"),
        ..THREE
    };
    sample one_of_three_hosts_is_gone: MemberDown => Case { lost_hosts: 1, only_if: GONE, ..THREE };
    sample member_was_restored_alone: OtherCluster => Case {
        fault: "wipe; lifeboat restore --repo /earlier --at revision:11 --bump-revision 0 --data-dir $data \\
                  --name m3 --initial-cluster m3=http://$address:2380 --initial-cluster-token other
                chown -R etcd: $data; start; serves; at 1 put late 1",
        ..THREE
    };

    all two_of_three_hosts_are_gone: NoQuorum => Case {
        lost_hosts: 2,
        only_if: GONE,
        // Doctor then warns until the settings list the former members no more.
        by_hand: &[("rebuild", "set_variable INITIAL_CLUSTER m3=http://$address:2380; restart")],
        ..THREE
    };
    all two_of_three_members_are_stopped: NoQuorum => Case { fault: "on 1 stop; on 2 stop", ..THREE };
    all all_members_started_empty: DataLost => Case {
        fault: "lifeboat backup --repo /repo --cluster c --endpoints 127.0.0.1:2379; on_all wipe
                set_variable INITIAL_CLUSTER_TOKEN other; on 2 'set_variable INITIAL_CLUSTER_TOKEN other'
                on 1 'set_variable INITIAL_CLUSTER m1=http://$address:2380'; on_all start; on_all serves",
        arguments: "--repo /repo --cluster c",
        ..THREE
    };
    all only_a_stopped_member_has_the_data: DataLost => Case {
        fault: "lifeboat backup --repo /repo --cluster c --endpoints 127.0.0.1:2379; at 3 put late 1
                stop; on 1 wipe; on 2 wipe; on 1 start; on 2 'start; serves'",
        arguments: "--repo /repo --cluster c",
        ..THREE
    };
    all host_is_gone_and_all_advertise_any_address: MemberDown => Case {
        fault: "on_all 'set_variable ADVERTISE_CLIENT_URLS http://0.0.0.0:2379; restart; serves'",
        lost_hosts: 1,
        only_if: GONE,
        ..THREE
    };
    all emptied_member_advertises_any_address_with_tls: MemberEmptied => Case {
        fault: "set_variable ADVERTISE_CLIENT_URLS https://0.0.0.0:2379; wipe; start",
        security: Security::Tls,
        ..THREE
    };
    all database_is_damaged_after_the_last_backup: DataDamaged => Case {
        fault: "etcdctl snapshot save /srv/s.db; restore_with_defaults; start; serves
                at 1 member update $(id_of 1) --peer-urls http://$address:2380
                lifeboat backup --repo /repo --cluster c --endpoints 127.0.0.1:2379; at 1 put late 1
                stop; head -c 8192 /dev/urandom >$data/member/snap/db; start",
        arguments: "--repo /repo --cluster c",
        ..ONE
    };
    all disks_of_the_data_and_the_wal_are_not_mounted: DiskNotMounted =>
        Case { fault: "move_to_disk $data/member/wal; move_to_disk $data; start", ..ONE };
    all etcd_has_started_without_the_disk_of_its_wal: DiskNotMounted => Case {
        fault: "move_to_disk $data/member/wal; chown etcd: $data/member/wal; start",
        ..ONE
    };
    all mount_unit_of_one_of_three_is_stopped: DiskNotMounted =>
        Case { fault: "move_to_disk $data; use_mount_unit; start", ..THREE };
    all service_that_mounts_the_disk_is_stopped: DiskNotMounted =>
        Case { fault: "move_to_disk $data; use_mount_service", ..ONE };
    all manifest_has_a_copy: DataLocked => Case {
        fault: "systemctl mask --now etcd; rm -r ${drop_in%/*}; write_manifest with-volume
                cp /etc/kubernetes/manifests/etcd.{yaml,old}",
        by_hand: &[("move the others away", "[ $(ls /etc/kubernetes/manifests) = etcd.yaml ]; run_pod with-volume")],
        ..ONE
    };
    all disk_is_full: DiskFull =>
        Case { fault: "stop; cat /dev/zero >$data/member/wal/0-0.wal.broken || true", ..ONE };
    all disk_is_nearly_full: DiskNearlyFull => Case {
        fault: "fallocate -l $(($(df --output=avail -B1 / | tail -n 1) - 150000000)) $data/member/wal/0-0.wal.broken",
        ..ONE
    };
    all disk_is_read_only: DiskReadOnly => Case {
        fault: "stop; mount --bind -o ro $data $data; start",
        by_hand: &[("mount it read-write", "mount -o remount,bind,rw $data")],
        ..ONE
    };
    all root_owns_the_database: WrongOwner =>
        Case { fault: "stop; chown root $data/member/snap/db; start", ..ONE };
    all another_process_has_the_lock: DataLocked => Case {
        fault: "stop; systemd-run flock -F $data/member/snap/db sleep infinity
                retry sh -c \"! flock -n $data/member/snap/db true\"; start",
        ..ONE
    };
    all binary_is_missing: ServiceFailed => Case {
        fault: "install_etcd none; restart",
        by_hand: &[("correct the binary", RESET_UNIT)],
        ..ONE
    };
    all flag_is_unknown: InvalidSettings => Case {
        fault: "install_etcd 3.7 --enable-v2; restart",
        by_hand: &[("remove or rename that flag", RESET_UNIT)],
        ..ONE
    };
    all socket_directory_is_missing: FileMissing => Case {
        fault: "cp $settings old; set_variable LISTEN_CLIENT_URLS unix:///none/etcd.sock; restart",
        by_hand: &[("correct its path in /etc/default/etcd", "cp old $settings")],
        ..ONE
    };
    all certificate_has_expired: CertificateExpired =>
        Case { fault: "use_certificate expired", by_hand: REPLACE_CERTIFICATE, ..TLS };
    all certificate_expires_soon: CertificateExpiresSoon =>
        Case { fault: "use_certificate expiring", by_hand: REPLACE_CERTIFICATE, ..TLS };
    all certificate_has_another_address: CertificateMismatch =>
        Case { fault: "use_certificate elsewhere", by_hand: REPLACE_CERTIFICATE, ..TLS };
    all new_address_of_one_of_three: PeerAddressChanged =>
        Case { fault: "move_away; start", ..THREE };
    all new_addresses_of_all_members: PeerAddressChanged => Case {
        fault: "list_old_addresses; on_all start",
        only_if: Some("no revision above"),
        ..THREE
    };
    all new_addresses_of_all_stopped_members: PeerAddressChanged =>
        Case { fault: "list_old_addresses", only_if: Some("no revision above"), ..THREE };
    all client_url_has_an_old_address: PeerAddressChanged => Case {
        fault: "set_variable ADVERTISE_CLIENT_URLS http://${address%.*}.99:2379; restart; serves",
        ..ONE
    };
    all port_is_taken: PortInUse => Case {
        fault: "stop; systemd-run --unit=other busybox nc -ll -p 2380 -e true
                retry sh -c 'ss -ltn | grep -q :2380'; start",
        by_hand: &[("stop that process", "systemctl stop other")],
        ..ONE
    };
    all memory_limit_is_too_low: OutOfMemory => Case {
        fault: "set_unit LimitAS=4G; restart",
        by_hand: &[("raise its memory limit", RESET_UNIT)],
        ..ONE
    };
    all file_limit_is_too_low: ConnectionsExhausted => Case {
        fault: "set_unit LimitNOFILE=100; restart",
        by_hand: &[("raise its limit of open files", RESET_UNIT)],
        ..ONE
    };
    all peers_switch_to_tls: PeerSchemeMismatch => Case {
        fault: "on_all 'stop; cp $settings old; set_variable PEER_AUTO_TLS true'
                on_all 'set_variable LISTEN_PEER_URLS https://$address:2380; start'",
        by_hand: &[("restore the old scheme", "on_all 'cp old $settings; restart'")],
        ..TWO
    };
    all peer_names_do_not_resolve: NameLookupFailed => Case {
        fault: "on_all 'cp /etc/hosts hosts; for n in 1 2; do echo $(address_of $n) peer$n >>/etc/hosts; done'
                for n in 1 2; do at 1 member update $(id_of $n) --peer-urls http://peer$n:2380; done
                on_all 'stop; set_variable INITIAL_ADVERTISE_PEER_URLS http://peer${name#m}:2380'
                on_all 'cp /etc/hosts good; cat hosts >/etc/hosts; start'",
        by_hand: &[("make the name resolve", "cat good >/etc/hosts")],
        ..TWO
    };
    all peers_listen_on_loopback: PeerUnreachable => Case {
        fault: "on_all 'stop; cp $settings old; set_variable LISTEN_PEER_URLS http://127.0.0.1:2380'; on_all start",
        by_hand: &[("its --listen-peer-urls include it", "on_all 'cp old $settings; restart'")],
        ..TWO
    };
    all member_joins_without_being_added: JoinFailed => Case {
        fault: "wipe; at 1 member remove $(id_of 3); accepts_members
                set_variable INITIAL_CLUSTER_STATE existing; start",
        by_hand: &[("`ETCD_INITIAL_CLUSTER_STATE=existing` in /etc/default/etcd", "true")],
        ..THREE
    };
    all force_new_cluster_is_still_set: ForcedNewCluster => Case {
        fault: "set_variable FORCE_NEW_CLUSTER true",
        by_hand: &[("remove that setting from /etc/default/etcd", "unset_variable FORCE_NEW_CLUSTER")],
        ..ONE
    };
    all binary_is_older_than_the_data: DataTooNew => Case {
        fault: "retry sh -c 'journalctl -u etcd | grep -q \"updated storage version\"'; stop; install_etcd 3.6; start",
        only_if: Some("you must run 3.6"),
        ..ONE
    };
    all upgrade_fails_on_a_v2_read: V2Data => Case {
        etcd: Etcd::V3_5,
        fault: "set_variable ENABLE_V2 true; restart; serves; curl -fsS 127.0.0.1:2379/v2/keys/?quorum=true
                stop; unset_variable ENABLE_V2; install_etcd 3.6; start",
        only_if: Some("you must run 3.6"),
        ..ONE
    };
    all v2_read_blocks_the_upgrade: UpgradeBlocked => Case {
        etcd: Etcd::V3_5,
        fault: "install_etcd 3.5 --enable-v2; restart; serves; curl -fsS 127.0.0.1:2379/v2/keys/?quorum=true",
        by_hand: &[
            ("remove each of these flags", "install_etcd 3.5"),
            ("`ETCD_SNAPSHOT_COUNT=1` in /etc/default/etcd", "set_variable SNAPSHOT_COUNT 1; restart; serves
                retry sh -c \"ls $data/member/snap/*.snap\"; stop; install_etcd 3.6; start"),
        ],
        ..ONE
    };
    all data_directory_setting_has_changed: DataMoved => Case {
        fault: "change_data_dir",
        arguments: "--config /srv/config.yaml",
        by_hand: &[("set `ETCD_DATA_DIR=/var/lib/etcd/data` in /etc/default/etcd", "set_variable DATA_DIR $data")],
        ..ONE
    };
    all etcd_in_another_directory_has_passed_the_old_revision: DataMoved => Case {
        fault: "change_data_dir; for n in $(seq 30); do etcdctl put other/$n value; done",
        arguments: "--config /srv/config.yaml",
        only_if: Some("it lacks them"),
        by_hand: &[("set `ETCD_DATA_DIR=/var/lib/etcd/data`", "set_variable DATA_DIR $data")],
        ..ONE
    };
    all data_was_deleted_while_etcd_runs: DataDamaged =>
        Case { fault: "rm -r $data/member; etcdctl put late 1", ..ONE };
    all wal_was_deleted_while_etcd_runs: DataDamaged =>
        Case { fault: "rm $data/member/wal/*.wal; etcdctl put late 1", ..ONE };
    all wal_directory_was_set_without_moving_the_wal: DataMoved => Case {
        fault: "stop; set_variable WAL_DIR /var/lib/etcd/wal",
        by_hand: &[("remove the setting `wal-dir`", "sed -i /WAL_DIR/d /etc/default/etcd")],
        ..ONE
    };
    all pod_has_no_volume: DataOutsideVolume => Case {
        fault: "move_to_pod",
        by_hand: &[("mount the host's /var/lib/etcd/data", "run_pod with-volume")],
        ..ONE
    };
    all data_is_on_tmpfs: DataInMemory => Case {
        fault: "stop; mv $data /old; mkdir $data; mount -t tmpfs -o size=1g none $data; cp -a /old/. $data; start; serves",
        by_hand: &[("to a disk with `cp -a`", "cp -a $data /copy; umount $data; mount --bind /copy $data")],
        ..ONE
    };
    all member_was_removed: MemberRemoved =>
        Case { fault: "stop; at 1 member remove $(id_of 3); start", ..THREE };
    all emptied_member_started_alone: OtherCluster => Case {
        fault: "wipe; set_variable INITIAL_CLUSTER m3=http://$address:2380; start; serves",
        ..THREE
    };
    all majority_started_empty: OtherCluster => Case {
        fault: "for n in 1 2; do on $n 'wipe; set_variable INITIAL_CLUSTER_TOKEN other'; done
                for n in 1 2; do on $n start; done; at 1 get a",
        only_if: Some("has the correct data"),
        ..THREE
    };
    all majority_started_empty_and_passed_the_member: OtherCluster => Case {
        fault: "at 3 get a; stop; for n in 1 2; do on $n wipe; done; for n in 1 2; do on $n start; done
                for n in $(seq 30); do at 1 put new/$n 1; done",
        only_if: Some("m3 has the correct data"),
        ..THREE
    };
    all member_was_emptied: MemberEmptied => Case { fault: "wipe; start", ..THREE };
    all member_was_emptied_while_the_database_is_full: MemberEmptied => Case {
        // The new member gets a snapshot, as in an older cluster. Replaying every write would fill it.
        fault: "on_all 'set_variable SNAPSHOT_COUNT 1; set_variable SNAPSHOT_CATCHUP_ENTRIES 1'
                set_quota 4000000; put_large 50; wipe",
        ..THREE
    };
    all member_was_emptied_next_to_an_unused_learner: MemberEmptied => Case {
        fault: "at 1 member add m4 --learner --peer-urls http://$(address_of 4):2380; wipe",
        only_if: Some("is lost too"),
        ..THREE
    };
    all member_has_an_old_disk: MemberBehind => Case {
        fault: "stop; cp -a $data /old; start; serves;
                for _ in 1 2 3; do serves; done; stop; rm -r $data; mv /old $data; start",
        ..THREE
    };
    all cluster_started_empty: DataLost => Case {
        fault: "lifeboat backup --repo /repo --cluster c --endpoints 127.0.0.1:2379; wipe; start; serves
                lifeboat backup --repo /repo --cluster c --endpoints 127.0.0.1:2379 || [ $? = 6 ]",
        arguments: "--repo /repo --cluster c",
        ..ONE
    };
    all database_is_damaged: DataDamaged => Case {
        fault: "stop; head -c 8192 /dev/urandom | dd of=$data/member/snap/db conv=notrunc; start",
        ..ONE
    };
    all member_has_other_values: DataDiffers => Case {
        fault: "at 3 put key the-right-value; stop
                LC_ALL=C sed -i s/the-right/the-wrong/g $data/member/snap/db; start; serves",
        ..THREE
    };
    all database_is_full: DatabaseFull => Case { fault: "set_quota 4000000; put_large 50", ..ONE };
    all stopped_member_has_a_full_database: DatabaseFull =>
        Case { fault: "set_quota 4000000; put_large 50; stop", ..ONE };
    all database_is_nearly_full: QuotaNearlyReached =>
        Case { fault: "put_large 20; restart; serves; set_quota $(($(database_size) * 110 / 100))", ..ONE };
    all database_is_fragmented: Fragmented => Case {
        fault: "put_large 230; at 1 compact --physical $(etcdctl put a b -w json | grep -oP 'revision\":\\K[0-9]+')
                retry has_freed_pages",
        ..ONE
    };
    all database_was_never_compacted: NeverCompacted => Case {
        fault: "set_quota 20000000; put_large 12; for n in $(seq 400); do echo \"url=127.0.0.1:2379/v3/kv/put\"; done |
                curl -fsS -K - -d '{\"key\":\"YQ==\"}' >/dev/null",
        // The advice is an hour, which the test cannot wait for.
        by_hand: &[("`ETCD_AUTO_COMPACTION_RETENTION=1h`", "set_variable AUTO_COMPACTION_RETENTION 1s; restart
                retry sh -c 'etcdctl get a --rev 2 2>&1 | grep -q compacted'")],
        ..ONE
    };
    all added_member_never_started: MemberNeverStarted => Case {
        fault: "at 1 member add m4 --peer-urls http://$(address_of 4):2380",
        only_if: Some("added by mistake"),
        ..THREE
    };
    all added_member_broke_the_quorum: MemberNeverStarted => Case {
        fault: "at 1 member add m2 --peer-urls http://$(address_of 2):2380",
        only_if: Some("cannot start"),
        ..ONE
    };
    all stopped_member_is_started: MemberDown =>
        Case { fault: "stop", ..THREE };
    all object_does_not_decode: UndecodableObject => Case {
        fault: "printf 'k8s\\0\\n\\17\\n\\2v1\\22\\11Namespace\\22\\0' | etcdctl put /registry/namespaces/default
                printf 'k8s\\0\\n\\11\\n\\2v1\\22\\3Pod\\22\\0' | etcdctl put /registry/pods/default/p
                printf 'k8s\\0\\377' | etcdctl put /registry/pods/default/p",
        ..ONE
    };
    all api_server_has_a_stale_endpoint: MembersDisagree => Case {
        fault: "set_api_server http://$address:2379,http://$address:12379",
        by_hand: &[("restart kube-apiserver with --etcd-servers=http", "set_api_server http://$address:2379")],
        ..ONE
    };
    all api_server_also_uses_another_cluster: MembersDisagree => Case {
        fault: "systemd-run /opt/etcd-3.7/etcd --data-dir /other --listen-peer-urls http://127.0.0.1:12380 \\
                  --listen-client-urls http://$address:12379 --advertise-client-urls http://$address:12379
                retry etcdctl --endpoints $address:12379 put a b
                set_api_server http://$address:2379,http://$address:12379",
        by_hand: &[("restart kube-apiserver with --etcd-servers=http", "set_api_server http://$address:2379")],
        ..ONE
    };
    all unit_and_pod_start_one_member: DataLocked => Case {
        fault: "write_manifest with-volume",
        // The kubelet then starts the pod.
        by_hand: &[("to keep the pod", "run_pod with-volume")],
        ..ONE
    };
    all restore_left_the_default_peer_url: MembersDisagree => Case {
        fault: "etcdctl snapshot save /srv/s.db; restore_with_defaults; start; serves",
        ..ONE
    };
}
