//! A cluster with two repositories has everything in both.

use super::{Daemon, Settings, lifeboat, text};
use age::secrecy::ExposeSecret;
use testbed::{Cluster, Etcd, Security, distant_schedule};

fn configure_without_history(cluster: &Cluster) -> Settings {
    Settings::new(&format!(
        "clusters: [{{name: c, endpoints: ['{}'], repositories: [near, far], schedule: '@daily'}}]
repositories: [{{name: near, url: FOLDER/near}}, {{name: far, url: FOLDER/far}}]",
        cluster.client_url(0)
    ))
}

#[test]
fn each_site_has_all_history_and_commands_need_no_repo() {
    let cluster = Cluster::builder(Etcd::V3_7).security(Security::Plain).members(1).start();
    let settings = Settings::new(&format!(
        "clusters:
- {{name: c, endpoints: ['{}'], repositories: [near, far], schedule: '{}',
   history: {{segment-age: 1s}}}}
repositories:
- {{name: near, url: FOLDER/near, identities: [FOLDER/key]}}
- {{name: far, url: FOLDER/far, identities: [FOLDER/key]}}
- {{name: archive, url: FOLDER/archive, identities: [FOLDER/key]}}
spool: FOLDER/spool
http: {{listen: '127.0.0.1:0'}}
",
        cluster.client_url(0),
        distant_schedule()
    ));
    let [old, new] = [(); 2].map(|()| testbed::generate_age_key());
    settings.secret("key", old.to_string().expose_secret());
    let config = settings.file();
    let run = |line: &str| lifeboat().run(line.split(' ').chain(["--config", text(&config)]));
    let mut daemon = Daemon::start(&settings);
    let wait_until_stored = |repository: &str| {
        let place = format!(r#"{{cluster="c",repository="{repository}"}}"#);
        daemon.wait_for_metric(&format!("lifeboat_history_revision{place} {}", cluster.revision()));
    };
    cluster.put("both", "value");
    ["near", "far"].into_iter().for_each(wait_until_stored);
    run("history mark before").ok();

    std::fs::rename(settings.path("near"), settings.path("away")).unwrap();
    cluster.put("outage", "written");
    wait_until_stored("far");
    let read = run("inspect get outage").ok();
    assert!(read.stdout.contains("written"), "{read}");
    read.stderr_has(&["cannot read repository near", "using repository far"]);
    run("history mark during").code_is(1);
    run("verify").code_is(1).stderr_has(&["failed in 1 of 2 repositories: near"]);

    // It is reachable again, but has less data than the other.
    daemon.signal("STOP");
    std::fs::rename(settings.path("away"), settings.path("near")).unwrap();
    run("inspect get outage").ok().stderr_has(&["using repository far"]);
    daemon.signal("CONT");
    wait_until_stored("near");
    daemon.stop();
    run("inspect get outage --at during").ok().stderr_has(&["using repository far"]);
    run("copy --all --to archive").ok();
    run("prune --keep-last 1").code_is(2).stderr_has(&["--repo"]);

    let both = format!("{}\n{}", old.to_string().expose_secret(), new.to_string().expose_secret());
    settings.secret("key", &both);
    run(&format!("rekey --all --recipient {}", new.to_public())).ok();
    settings.secret("key", new.to_string().expose_secret());
    for repository in ["near", "far", "archive"] {
        run(&format!("verify --all --repo {repository}")).ok();
        run(&format!("inspect get outage --repo {repository}")).ok();
        assert!(run(&format!("log --repo {repository}")).ok().stdout.contains("rekey"));
        run(&format!("inspect get both --at before --repo {repository}")).ok();
    }
}

#[test]
fn site_that_missed_a_rollback_is_not_chosen_for_its_higher_revision() {
    let mut cluster = Cluster::builder(Etcd::V3_7).security(Security::Plain).members(1).start();
    let settings = configure_without_history(&cluster);
    let config = settings.file();
    let run = |line: &str| lifeboat().run(line.split(' ').chain(["--config", text(&config)]));
    cluster.put("key", "kept");
    let snapshot = settings.path("snapshot.db");
    cluster.etcdctl(["snapshot", "save", text(&snapshot)]);
    (0..3).for_each(|_| cluster.put("key", "abandoned"));
    run("backup").ok();
    run("keep latest --as pin --repo near").ok();

    cluster.restore_with_etcdutl(&snapshot);
    run("confirm --repo far --yes").done();
    run("keep latest --as pin --repo far").done();
    for point in ["latest", "pin"] {
        let refused = run(&format!("inspect get key --at {point}")).code_is(5);
        refused.stderr_has(&["disagree", "near: revision 5", "far: revision 2", "--repo NAME"]);
    }
    let out = settings.path("out");
    run(&format!("restore --repo far --data-dir {}", text(&out))).done();
}

#[test]
fn past_point_is_read_from_the_site_that_has_it() {
    let cluster = Cluster::builder(Etcd::V3_7).security(Security::Plain).members(1).start();
    let settings = configure_without_history(&cluster);
    let config = settings.file();
    let run = |line: &str| lifeboat().run(line.split(' ').chain(["--config", text(&config)]));
    cluster.put("key", "older");
    run("backup").ok();
    cluster.put("key", "wanted");
    run("backup --repo far").ok();
    let points =
        [format!("revision:{}", cluster.revision()), format!("time:{}", jiff::Timestamp::now())];
    cluster.put("key", "later");
    run("backup").ok();

    for point in points {
        let read = run(&format!("inspect get key --at {point}")).ok();
        assert!(read.stdout.contains("wanted"), "{read}");
        read.stderr_has(&["using repository far"]);
    }
}
