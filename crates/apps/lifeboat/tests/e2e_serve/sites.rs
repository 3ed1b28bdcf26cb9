//! A cluster with two repositories has everything in both.

use super::{Daemon, Settings, lifeboat, text};
use age::secrecy::ExposeSecret;
use testbed::{Cluster, Etcd, Security, distant_schedule};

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
    run("verify").code_is(1).stderr_has(&["failed in 1 of 2 repositories: near"]);

    // It is reachable again, but has less data than the other.
    daemon.signal("STOP");
    std::fs::rename(settings.path("away"), settings.path("near")).unwrap();
    run("inspect get outage").ok().stderr_has(&["using repository far"]);
    daemon.signal("CONT");
    wait_until_stored("near");
    daemon.stop();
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
