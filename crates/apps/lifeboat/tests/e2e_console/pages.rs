//! What the pages show, and what the console leaves behind.

use std::{fs, path::PathBuf};

use serde_json::{Value, json};
use testbed::Run;

use crate::e2e_console::{Console, PROD, Site, assert_has, list_tree};

const SECRET: (&str, &str) = (
    "/registry/secrets/shop/db",
    r#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db","namespace":"shop"},"data":{"password":"aHVudGVyMjIy"}}"#,
);

#[test]
fn values_need_an_identity_and_secrets_need_a_flag() {
    let (_cluster, site) = Site::start(&[SECRET]);
    let object = format!("{PROD}/object?key={}", SECRET.0);

    let masked = site.console("--identity key").page(&object);
    assert_has(&masked, &["password", "--show-secrets"]);
    assert!(!masked.contains("aHVudGVyMjIy") && !masked.contains("hunter222"), "{masked}");
    let shown = site.console("--identity key --show-secrets").page(&object);
    assert_has(&shown, &["Secrets are shown", "password", "aHVudGVyMjIy"]);

    let unlocked = site.console("--identity key").page(PROD);
    assert_has(&unlocked, &["private key matches the last backup"]);
    assert!(!unlocked.contains("is not here") && !unlocked.contains("needs the private key"));

    let locked = site.console("--show-secrets");
    assert_has(&locked.page(PROD), &["needs the private key", "The private key is not here"]);
    assert_has(&locked.page(PROD), &["encrypted", "1 backup", "Verified"]);
    let point = locked.page(&format!("{PROD}/point"));
    assert_has(&point, &["Keys", ">1<", "cannot be listed", "--identity", &site.recipient]);
    assert!(!point.contains("shop"), "{point}");
}

#[test]
fn changes_between_backups_are_listed_as_by_undo() {
    let now = jiff::Timestamp::now().strftime("%FT%TZ").to_string();
    let object = |kind: &str, name: &str, manager: &str, value: &str| {
        let managers = json!([{"manager": manager, "time": now, "fieldsV1": {"f:data": {}}}]);
        let metadata = json!({"name": name, "uid": name, "managedFields": managers});
        json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": {"key": value}})
            .to_string()
    };
    let (cluster, site) = Site::start(&[
        (
            "/registry/namespaces/kube-system",
            &object("Namespace", "kube-system", "kube-apiserver", ""),
        ),
        ("/registry/configmaps/shop/app", &object("ConfigMap", "app", "helm", "prod")),
        ("/registry/configmaps/shop/gone", &object("ConfigMap", "gone", "helm", "prod")),
        (SECRET.0, &object("Secret", "db", "helm", "aHVudGVyMjIy")),
    ]);
    cluster.etcdctl(["del", "/registry/configmaps/shop/gone"]);
    cluster
        .put("/registry/configmaps/shop/app", &object("ConfigMap", "app", "kubectl-edit", "<b>"));
    cluster.put(SECRET.0, &object("Secret", "db", "kubectl-edit", "aHVudGVyMzMz"));
    cluster.put("/registry/events/shop/pulled", &object("Event", "pulled", "operator", ""));
    cluster.etcdctl(["compact", "--physical", "9"]);
    site.run("backup").ok();

    let listed = site.run("undo --identity key").ok().stderr_has(&["gaps: 1"]).stdout;
    let rows = ["kubectl edit", "2 changed (configmaps/app, secrets/db) [inferred]"];
    assert_has(&listed, &rows);
    assert_has(&listed, &["6..9", "unknown", "shop: 1 deleted (configmaps/gone) [inferred]"]);
    let console = site.console("--identity key");
    let page = console.page(PROD);
    assert_has(
        &page,
        &["kubectl edit", "lifeboat undo 7 ", "&quot;prod&quot;", "&lt;b&gt;", "masked"],
    );
    assert!(page.contains("lifeboat undo 6..9 ") && !page.contains("aHVudGVy"), "{page}");
    for (filter, shown) in [
        ("client=kubectl+edit", [true, false]),
        ("namespace=shop", [true; 2]),
        ("namespace=bank", [false; 2]),
        ("search=Shop+GONE", [false, true]),
        ("search=secrets/db", [true, false]),
    ] {
        let page = console.page(&format!("{PROD}?{filter}"));
        assert_eq!(["undo 7 ", "undo 6..9 "].map(|it| page.contains(it)), shown, "{page}");
    }
    assert_has(
        &console.page(&format!("{PROD}?from=2020-01-01T00:00:00Z&client=kubectl+edit")),
        &["change=7#changes"],
    );
    assert_has(&console.page(&format!("{PROD}?change=7")), &["id=\"change-7\" open"]);

    let objects = console.page(&format!("{PROD}/objects?state=existing&sort=time"));
    assert_has(&objects, &["Show 1 Event", ">db<", &now, ">app<", ">kube-system<"]);
    assert!(!objects.contains(">pulled<"), "{objects}");
    assert_has(&console.page(&format!("{PROD}/objects?kind=events")), &[">pulled<"]);
}

#[test]
fn deletions_in_a_gap_have_an_id_for_each_namespace() {
    let value = |kind: &str, name: &str| {
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}).to_string()
    };
    let (cluster, site) = Site::start(&[
        ("/registry/namespaces/kube-system", &value("Namespace", "kube-system")),
        ("/registry/configmaps/bank/app", &value("ConfigMap", "app")),
        ("/registry/configmaps/shop/app", &value("ConfigMap", "app")),
    ]);
    cluster.etcdctl(["del", "/registry/configmaps/shop/app"]);
    cluster.etcdctl(["del", "/registry/configmaps/bank/app"]);
    cluster.put("/registry/events/shop/pulled", &value("Event", "pulled"));
    cluster.etcdctl(["compact", "--physical", "7"]);
    site.run("backup").ok();
    for (namespace, id) in [("bank", "5..7"), ("shop", "5..7-1")] {
        let listed = site.run(&format!("undo -n {namespace} -w json --identity key")).ok().stdout;
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(listed.lines().next().unwrap()).unwrap()["id"],
            id
        );
    }
}

#[test]
fn a_printed_time_opens_its_point_whatever_the_zone_of_the_host() {
    let (cluster, site) = Site::start(&[("a", "b")]);
    cluster.put("c", "d");
    site.run("backup").ok();
    let mut command = site.command("console --listen 127.0.0.1:0 --identity key");
    let console = Console::start(command.env("TZ", "PST8"));
    let between = |text: &str, start: &str, end: &str| {
        text.split_once(start).unwrap().1.split_once(end).unwrap().0.to_owned()
    };
    for (zone, suffix) in [("", " UTC"), ("Asia/Tokyo", " +09:00")] {
        let open = |at: &str| {
            let at = at.replace('+', "%2B").replace(' ', "+");
            console.page(&format!("{PROD}/point?at={at}&zone={zone}"))
        };
        let latest = open("latest");
        let printed = between(&between(&latest, "<dt>Taken", "/time>"), "\">", "<");
        let local = printed.strip_suffix(suffix).unwrap();
        for typed in [printed.as_str(), local, &format!("time:{local}")] {
            let points = [&open(typed), &latest].map(|page| between(page, "<code>", "<"));
            assert_eq!(points[0], points[1], "{typed} in {zone:?}");
        }
    }
    assert_eq!(console.get("/?zone=Mars/Olympus", &[]).status, 400);
}

#[test]
fn drills_are_reported_and_problems_come_first() {
    let (cluster, site) = Site::start(&[("a", "b")]);
    for name in ["alpha", "zulu"] {
        site.run(&format!("backup --cluster {name} --accept-loss")).ok();
    }
    let drill = |flags: &str| {
        let mut command = site.cluster_command(&format!("drill {flags} --etcd"));
        Run::of(command.arg(cluster.version().server()))
    };
    drill("--identity key").ok();
    assert_ne!(drill("").code, Some(0));
    let mut export = site.cluster_command("export out.db --identity key");
    Run::of(export.env("SUDO_USER", "<b>eve\u{202e}")).ok();
    let mut files = list_tree(&site.path("repo/zulu")).into_iter();
    fs::remove_file(files.find(|it| it.extension().is_some_and(|it| it == "age")).unwrap())
        .unwrap();
    drop(cluster);

    let console = site.console("");
    let rows = [">zulu<", "Not protected", ">prod<", "Failed", ">alpha<", "Protected"];
    assert_has(&console.page("/"), &rows);
    let summary = ["1 of 2", "Summary", "Failed", "missing identity", "Passed"];
    let reports = ["Drill of", "--identity", "Drill of", "Recovery time", "Start etcd"];
    assert_has(&console.page(&format!("{PROD}/drills")), &[summary, reports].concat());

    let clusters =
        [">alpha<", ">prod<", "otherwise at most", "1 of 2 passed", ">zulu<", ">unknown<"];
    let details = ["Passed", "Failed", "export", "succeeded", r"&lt;b&gt;eve\u{202e} as "];
    assert_has(&console.page("/audit"), &[&clusters[..], &details].concat());
    let report: serde_json::Value = serde_json::from_str(&console.page("/audit.json")).unwrap();
    assert_eq!(report["clusters"][1]["records"][0]["operation"], "export");
    assert!(report["clusters"][1]["drills"][0]["recovery_seconds"].is_f64(), "{report}");
    assert!(!console.page("/audit?to=2020-01-01").contains("export"));
    for path in ["/audit?from=soon", "/audit.json?from=2020-01-02&to=2020-01-01"] {
        assert_eq!(console.load(path).status, 400, "{path}");
    }
}

#[test]
fn advised_backup_takes_no_recipient_from_an_unauthenticated_manifest() {
    let (_cluster, site) = Site::start(&[("a", "b")]);
    let mut files = list_tree(&site.path("repo")).into_iter();
    let data = files.find(|file| file.extension().is_some_and(|extension| extension == "age"));
    fs::remove_file(data.unwrap()).unwrap();
    let advice = ["lifeboat backup --repo /", "--recipient AGE_PUBLIC_KEY --endpoints HOST:PORT"];
    assert_has(&site.console("").page(PROD), &advice);
}

#[test]
fn a_mass_deletion_is_reported_and_browsing_leaves_nothing_behind() {
    let (cluster, site) = Site::start(&[("kept", "value")]);
    cluster.transact(&Vec::from_iter((0..99).map(|index| format!("put /app/{index} value"))));
    site.run("backup").ok();
    site.capture(|| drop(cluster.etcdctl(["del", "--prefix", "/app/"])));
    drop(cluster);
    let listed = site.run("inspect deleted --identity key -w json").ok().stdout;
    let listed: Value = serde_json::from_str(listed.lines().next().unwrap()).unwrap();
    // The flags of the source follow the point.
    let words: Vec<_> = listed["undelete"].as_str().unwrap().split(' ').take(6).collect();
    let command = words.join(" ");
    assert!(command.starts_with("lifeboat undelete --prefix=/app/ --raw --at "), "{command}");
    // Unlike that command, the console does not even store a hold on the history that it reads.
    let read_repository = || {
        let read = |path: PathBuf| {
            (path.metadata().unwrap().modified().unwrap(), fs::read(&path).ok(), path)
        };
        Vec::from_iter(list_tree(&site.path("repo")).into_iter().map(read))
    };
    let (before, temporary) = (read_repository(), list_tree(&site.path("tmp")));

    fs::create_dir(site.path("spool")).unwrap();
    let console = site.console("--identity key --spool-dir spool");
    let notice = ["fell by 99%", "From 100 to 1 keys", "etcd keys: 99 deleted", &command];
    let timeline = console.page(PROD);
    for page in [&console.page("/"), &timeline] {
        assert_has(page, &[&notice[..], &["Restorable until"]].concat());
    }
    let link = timeline.split_once("\">Open the point before").unwrap().0;
    let link = link.rsplit_once('"').unwrap().1.replace("&amp;", "&");
    assert_has(&console.page(&link), &[&command, "lifeboat restore", "lifeboat recover"]);
    let deleted = console.page(&format!("{PROD}/objects?state=deleted"));
    assert_has(&deleted, &["99 deleted", "etcd keys: 99 deleted", &command, "key=/app/"]);
    assert_eq!(deleted.matches("lifeboat undelete").count(), 1, "{deleted}");
    let object = console.page(&format!("{PROD}/object?key=/app/7"));
    assert!(object.contains("lifeboat undelete") && !object.contains("--at revision:"), "{object}");
    let mistyped = || Some(console.get("/clusters/repo/prdo", &[]).status).filter(|it| *it != 202);
    assert_eq!(testbed::until("the page", mistyped, String::new), 404);
    for page in ["point?against=mark:before", "drills", "object?key=/app/7"] {
        console.page(&format!("{PROD}/{page}"));
    }
    let (files, spool) = (console.process.open_files(), site.path("spool").canonicalize().unwrap());
    assert!(files.iter().any(|file| file.starts_with(&spool)), "no point is open: {files:?}");

    // This sends SIGKILL.
    drop(console);
    assert_eq!((list_tree(&spool), list_tree(&site.path("tmp"))), (vec![], temporary));
    let after = read_repository();
    let changed = after.iter().filter(|it| !before.contains(it)).map(|(_, _, path)| path);
    assert!(after == before, "the repository has changed: {:?}", Vec::from_iter(changed));
}

#[test]
fn lines_of_data_are_listed_with_the_points_that_status_prints() {
    let (mut cluster, site) = Site::start(&[("a", "1"), ("b", "2"), ("c", "3")]);
    cluster.kill_all();
    cluster.set_data_aside();
    cluster.start_all();
    cluster.put("later", "write");
    site.run("backup").code_is(6);
    let status = site.run("status --json").code_is(1).json();
    let lines = status["clusters"][0]["lines"].as_array().unwrap();
    let mut parts = vec!["prod has two open timelines", "Open timelines"];
    parts.extend(lines.iter().map(|line| line["point"].as_str().unwrap()));
    assert_eq!(parts.len(), 4, "{status}");
    assert_has(&site.console("").page(PROD), &parts);
}
