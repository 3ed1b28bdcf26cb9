//! `doctor`, `repair`, `recover run` and `status` lead to the same cure, on hosts with systemd.

use serde_json::Value;
use testbed::{Etcd, EtcdOnHosts, Host, Hosts, Security};

const DATA_DIR: &str = "/var/lib/etcd/data";
const REPOSITORY: &str = "--repo /repo --cluster c";

/// The last member, whose host runs the commands, has three writes. The backup has the first two.
struct Outage {
    name: &'static str,
    /// Changes the stopped member's `$data`. `/old` is a copy from after the first write.
    fault: &'static str,
    cure: Cure,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Cure {
    Repair,
    Backup,
    BackupOverRunningMember,
    /// The user chooses between the member and the backup.
    Choice,
    Replace,
}

const ONE_MEMBER: &[Outage] = &[
    Outage {
        name: "a damaged database",
        fault: "truncate -s 5000 $data/member/snap/db",
        cure: Cure::Repair,
    },
    Outage {
        name: "a disk that was rolled back",
        fault: "rm -r $data; cp -a /old $data",
        cure: Cure::Backup,
    },
    Outage {
        name: "a damaged database on a disk that was rolled back",
        fault: "rm -r $data; cp -a /old $data; truncate -s 5000 $data/member/snap/db
                touch -r /old/member/snap/db $data/member/snap/db",
        cure: Cure::Backup,
    },
    Outage {
        name: "the same, written after the backup",
        fault: "rm -r $data; cp -a /old $data; truncate -s 5000 $data/member/snap/db
                touch $data/member/wal/*.wal",
        cure: Cure::Choice,
    },
    Outage {
        name: "the same, with other writes that have passed the backup",
        fault: "rm -r $data; cp -a /old $data; systemctl start etcd
                for key in a b c; do etcdctl put $key 1; done
                systemctl stop etcd; truncate -s 5000 $data/member/snap/db",
        cure: Cure::Choice,
    },
    Outage { name: "an emptied disk", fault: "rm -r $data/member", cure: Cure::Backup },
    // This is last, because it changes the repository.
    Outage {
        name: "a member that runs on a disk that was rolled back",
        fault: "rm -r $data; cp -a /old $data; systemctl start etcd
                lifeboat backup --repo /repo --cluster c --endpoints $peer || [ $? = 6 ]",
        cure: Cure::BackupOverRunningMember,
    },
];

const THREE_MEMBERS: &[Outage] = &[
    Outage {
        name: "a truncated WAL",
        fault: "wal=$(echo $data/member/wal/*.wal)
                truncate -s $(grep -abo second $wal | head -n 1 | cut -d: -f1) $wal",
        cure: Cure::Replace,
    },
    Outage {
        name: "a removed member with a damaged database",
        fault: "truncate -s 5000 $data/member/snap/db
                id=$(etcdctl --endpoints $peer member list | grep ', m3,' | cut -d, -f1)
                etcdctl --endpoints $peer member remove $id",
        cure: Cure::Replace,
    },
];

/// The first `lifeboat` command in the cure of doctor's first finding.
fn find_cure(diagnosis: &Value) -> Option<&Value> {
    let mut steps = diagnosis["findings"][0]["cure"].as_array()?.iter();
    steps.find(|step| step["command"].as_str().is_some_and(|line| line.starts_with("lifeboat ")))
}

fn compare_advice(host: &Host, outage: &Outage) {
    let run = |command: &str| {
        let run = host.try_ssh(&format!("lifeboat {command} {REPOSITORY}"));
        eprintln!("{}: {command}: {run}", outage.name);
        run
    };
    let diagnosis = run("doctor --command-timeout 20s -w json").json();
    let step = find_cure(&diagnosis).unwrap();
    let command = step["command"].as_str().unwrap();
    let expected = match outage.cure {
        Cure::Repair => "lifeboat repair",
        Cure::Backup | Cure::BackupOverRunningMember | Cure::Choice => "lifeboat recover run",
        Cure::Replace => "lifeboat recover replace",
    };
    assert!(command.starts_with(expected), "{command}");
    assert_eq!(step["only_if"].is_string(), outage.cure == Cure::Choice);

    // It sees only the repository, so it leaves every cure to doctor.
    let status = run("status");
    let advised = status.stdout.split('`').find(|part| part.starts_with("lifeboat "));
    assert!(advised.is_none_or(|command| command.starts_with("lifeboat doctor")));
    assert!(advised.is_some() || outage.cure != Cure::BackupOverRunningMember);

    let recovery = run("recover run --dry-run --agent /srv/agent");
    match outage.cure {
        Cure::Repair | Cure::Backup | Cure::BackupOverRunningMember => {
            // Each revision after the first has added a key.
            let keys = format!("keys: {}\n", step["revision"].as_i64().unwrap() - 1);
            assert!(recovery.ok().stdout.contains(&keys));
        }
        Cure::Choice => drop(recovery.code_is(5)),
        Cure::Replace => {
            assert_ne!(recovery.code, Some(0));
            recovery.stderr_has(&[expected]);
        }
    }

    let repair = run(&format!("repair {DATA_DIR} --command-timeout 20s -w json"));
    if outage.cure == Cure::Repair {
        assert_eq!(repair.ok().json()["revision"], step["revision"]);
    } else {
        assert_ne!(repair.code, Some(0));
        repair.stderr_has(&[command]);
        host.ssh(&format!("! ls -d {DATA_DIR}/lifeboat-repair-*"));
    }
}

fn compare_in_outages(members: u8, outages: &[Outage]) {
    let hosts = Hosts::start(members);
    let builder = EtcdOnHosts::builder(Etcd::V3_7).data_dir(DATA_DIR);
    let cluster = builder.security(Security::Plain).start(&hosts);
    let (host, client) = (hosts.last().unwrap(), cluster.client());
    host.install_lifeboat();
    host.write_script("/srv/agent", &std::fs::read_to_string(hosts.lifeboat_launcher()).unwrap());
    host.ssh(&format!("ln -s {} /usr/local/bin", cluster.etcdctl_on_host()));

    client.put("first", "1");
    host.ssh(&format!("systemctl stop etcd; cp -a {DATA_DIR} /old; systemctl start etcd"));
    cluster.wait_until_healthy();
    client.put("second", "2");
    host.ssh(&format!("lifeboat backup {REPOSITORY} --endpoints 127.0.0.1:2379"));
    host.ssh("etcdctl put third 3");
    host.ssh(&format!("systemctl stop etcd; cp -a {DATA_DIR} /latest"));
    for outage in outages {
        let peer = cluster.client_url(0);
        let reset = format!("data={DATA_DIR} peer={peer}; rm -r $data; cp -a /latest $data");
        host.ssh(&format!("set -e; {reset}; {}", outage.fault));
        compare_advice(host, outage);
    }
}

#[test]
fn commands_agree_on_the_cure_of_the_only_member() {
    compare_in_outages(1, ONE_MEMBER);
}

#[test]
fn commands_agree_on_the_cure_of_one_of_three_members() {
    compare_in_outages(3, THREE_MEMBERS);
}
