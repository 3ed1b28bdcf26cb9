//! A stranger who knows the repository and the public key, and writers that do not tag yet.
//!
//! Without a key, this release stores the same objects as 1.2.0, so it stands in for both.

use super::{RunningCapture, run};
use age::secrecy::ExposeSecret;
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
};
use testbed::{Cluster, Etcd, Run, Security, Tool};

const KEY: &str = "--identity key.txt";
const REQUIRE: &str = "# lifeboat: require authentication\n";

/// An etcd whose key `/owner` shows whose data a restore has.
struct Scene {
    cluster: Cluster,
    /// The flag with the public key of `key.txt`.
    public: String,
}

impl Scene {
    fn new() -> Self {
        let cluster = Cluster::builder(Etcd::V3_5).members(1).security(Security::Plain).start();
        let public = create_key(&cluster, "key.txt");
        Self { cluster, public }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    fn run(&self, line: &str) -> Run {
        run(&self.cluster, line)
    }

    /// Writes the owner with the revision of that write, and returns the value.
    fn write(&self, owner: &str) -> String {
        let value = format!("{owner}-{}", self.cluster.revision() + 1);
        self.cluster.put("/owner", &value);
        value
    }

    fn back_up(&self, flags: &str) -> Run {
        let connection = self.cluster.connection_flags().join(" ");
        self.run(&format!("backup --wait 4m -w json {connection} {flags}"))
    }

    /// Records three writes, each in a segment of its own, and returns the last value.
    fn capture(&self, owner: &str, flags: &str) -> String {
        let capture = RunningCapture::start(&self.cluster, &format!("--segment-age 1s {flags}"));
        let mut value = String::new();
        for _ in 0..3 {
            self.wait_until_stored(&capture, flags);
            value = self.write(owner);
        }
        self.wait_until_stored(&capture, flags);
        capture.stop();
        value
    }

    fn wait_until_stored(&self, capture: &RunningCapture, flags: &str) {
        let place = flags.find("--repo").map_or("", |at| &flags[at..]);
        let is_stored = || {
            let status = self.run(format!("history status -w json {place}").trim_end()).stdout;
            let status: Value = serde_json::from_str(&status).ok()?;
            (status["latest"]["revision"].as_i64() >= Some(self.cluster.revision())).then_some(())
        };
        testbed::until("the last write", is_stored, || capture.read_log());
    }

    /// Exports a point, and returns its owner, or else the run that has refused.
    fn restore(&self, flags: &str) -> Result<String, Box<Run>> {
        let _ = fs::remove_file(self.path("out.db"));
        let export = self.run(&format!("export out.db -w json {flags}"));
        if !matches!(export.code, Some(0 | 6)) {
            assert!(!self.path("out.db").exists(), "{export}");
            return Err(Box::new(export));
        }
        let owner = self.run("inspect get /owner --from out.db").ok().stdout.trim().to_owned();
        assert!(owner.ends_with(&format!("-{}", export.json()["revision"])), "{owner}\n{export}");
        Ok(owner)
    }

    fn require_tags(&self) {
        let key = fs::read_to_string(self.path("key.txt")).unwrap();
        fs::write(self.path("key.txt"), REQUIRE.to_owned() + &key).unwrap();
    }

    fn list(&self, flags: &str, field: &str) -> Vec<String> {
        let listing = self.run(&format!("list -w json {flags}")).json();
        let backups = listing[field].as_array().into_iter().flatten();
        backups.map(|backup| backup["name"].as_str().unwrap().to_owned()).collect()
    }

    fn find_unauthenticated(&self) -> Option<Value> {
        let status = self.run(&format!("status -w json {KEY}")).json();
        let mut findings = status["clusters"][0]["attention"].as_array().unwrap().iter();
        findings.find(|finding| finding["kind"] == "unauthenticated").cloned()
    }
}

/// Writes a private key, and returns the flag with its public key.
fn create_key(cluster: &Cluster, file: &str) -> String {
    let key = testbed::generate_age_key();
    fs::write(cluster.folder().join(file), format!("{}\n", key.to_string().expose_secret()))
        .unwrap();
    format!("--recipient {}", key.to_public())
}

fn name_of(backup: &Run) -> String {
    backup.json()["results"][0]["manifest"]["id"].as_str().unwrap().to_owned()
}

fn list_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let path = entry.unwrap().path();
        files.extend(if path.is_dir() { list_files(&path) } else { vec![path] });
    }
    files.sort();
    files
}

fn copy_tree(from: &Path, to: &Path) {
    for file in list_files(from) {
        let copy = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
}

fn edit_json(path: &Path, edit: impl FnOnce(&mut Value)) {
    let Ok(mut json) = serde_json::from_slice(&fs::read(path).unwrap()) else { return };
    edit(&mut json);
    fs::write(path, json.to_string()).unwrap();
}

#[test]
fn a_strangers_backup_is_set_aside_and_displaces_nothing() {
    let scene = Scene::new();
    let genuine = scene.write("genuine");
    let own = name_of(&scene.back_up(KEY).ok());
    scene.write("stranger");
    let first = scene.back_up(&scene.public).code_is(6).stderr_has(&["not authenticated"]);
    // More than the window that a restore reads first.
    let mut forged = name_of(&first);
    for _ in 0..5 {
        scene.write("stranger");
        forged = name_of(&scene.back_up(&scene.public).done());
    }

    let refused = scene.restore(KEY).unwrap_err().code_is(3);
    refused.stderr_has(&[&forged, "claims to be from host", "confirm --unauthenticated", "delete"]);
    assert_eq!(scene.restore(&format!("{KEY} --accept-loss")).unwrap(), genuine);
    scene.restore(&format!("{KEY} --accept-loss --at {forged}")).unwrap_err().code_is(5);
    assert!(
        scene.restore(&format!("{KEY} --allow-unauthenticated")).unwrap().starts_with("stranger")
    );
    assert_eq!(scene.find_unauthenticated().unwrap()["severity"], "problem");
    let verified = scene.run(&format!("verify --all {KEY}")).code_is(6);
    assert_eq!(verified.stdout, format!("verified: {own} of prod, authenticated\n"));
    assert_eq!(scene.run(&format!("show latest -w json {KEY}")).json()["authenticated"], true);

    let prune = "prune --keep-last 1 --min-backups 1";
    create_key(&scene.cluster, "other.txt");
    for line in [prune, &format!("{prune} --identity other.txt")] {
        scene.run(line).code_is(5).stderr_has(&["no key here"]);
    }
    scene.run(&format!("{prune} {KEY}")).done();
    assert_eq!(scene.list(KEY, "backups"), [own.as_str()]);
    let set_aside = scene.list(KEY, "unauthenticated");
    assert_eq!(set_aside.len(), 6);
    scene.run(&format!("keep {forged} --as pin {KEY}")).code_is(5);
    for name in set_aside {
        fs::remove_dir_all(scene.path(&format!("repo/prod/snapshots/{name}"))).unwrap();
    }
    assert_eq!(scene.restore(KEY).unwrap(), genuine);
    assert_eq!(scene.find_unauthenticated(), None);
}

#[test]
fn tags_stay_required_when_an_earlier_release_prunes_the_tagged_backups() {
    let scene = Scene::new();
    scene.write("genuine");
    let own = name_of(&scene.back_up(KEY).ok());
    scene.write("stranger");
    let forged = name_of(&scene.back_up(&scene.public).code_is(6));
    fs::remove_dir_all(scene.path(&format!("repo/prod/snapshots/{own}"))).unwrap();
    scene.restore(KEY).unwrap_err().code_is(5).stderr_has(&[&forged]);
}

#[test]
fn a_capture_that_resumes_after_untagged_history_takes_a_base() {
    for key in [KEY, "--writer-key writer.txt"] {
        let scene = Scene::new();
        let printed = scene.run(&format!("init --print-writer-key {KEY}")).ok().stdout;
        fs::write(scene.path("writer.txt"), printed).unwrap();
        scene.capture("genuine", key);
        scene.capture("untagged", &scene.public);
        let before = scene.list(KEY, "backups");
        let resumed = RunningCapture::start(&scene.cluster, &format!("--segment-age 1s {key}"));
        resumed.wait_for_line("the history since the previous base cannot be authenticated");
        let genuine = scene.write("genuine");
        scene.wait_until_stored(&resumed, key);
        resumed.stop();
        assert_eq!(scene.restore(KEY).unwrap(), genuine);

        // Without that base, the untagged history is in the middle, where no sample shows it.

        for name in scene.list(KEY, "backups").iter().filter(|name| !before.contains(name)) {
            fs::remove_dir_all(scene.path(&format!("repo/prod/snapshots/{name}"))).unwrap();
        }
        scene.run(&format!("verify --all {KEY}")).code_is(6);
        assert_eq!(scene.find_unauthenticated().unwrap()["severity"], "problem");
    }
}

#[test]
fn an_emptied_repository_is_neither_restored_nor_adopted() {
    let scene = Scene::new();
    scene.write("genuine");
    scene.back_up(KEY).ok();
    fs::remove_dir_all(scene.path("repo/prod")).unwrap();
    scene.write("stranger");
    let forged = name_of(&scene.back_up("--unencrypted").done());

    let mut by_sheet = super::make_command(&scene.cluster, &format!("export out.db {KEY}"));
    Run::of(by_sheet.env("LIFEBOAT_REQUIRE_AUTHENTICATION", "1")).code_is(5).stderr_has(&[&forged]);
    scene.require_tags();
    scene.restore(&format!("{KEY} --accept-loss")).unwrap_err().code_is(5).stderr_has(&[&forged]);

    let genuine = scene.write("genuine");
    scene.back_up(KEY).ok();
    assert_eq!(scene.restore(KEY).unwrap(), genuine);
    assert_eq!(scene.list(KEY, "unauthenticated"), [forged]);
}

#[test]
fn an_upgrade_adopts_earlier_data_and_later_untagged_data_needs_confirmation() {
    let scene = Scene::new();
    let earlier = scene.capture("earlier", &scene.public);
    let at_earlier = format!("{KEY} --at revision:{}", scene.cluster.revision() - 1);
    assert_eq!(scene.restore(KEY).unwrap(), earlier);

    let upgraded = RunningCapture::start(&scene.cluster, &format!("--segment-age 1s {KEY}"));
    upgraded.wait_for_line("the previous base is not authenticated");
    let old = RunningCapture::start(&scene.cluster, &format!("--segment-age 1s {}", scene.public));
    let both = scene.write("both");
    upgraded.stop();
    old.stop();
    scene.require_tags();
    assert_eq!(scene.restore(KEY).unwrap(), both);
    assert!(scene.restore(&at_earlier).unwrap().starts_with("earlier"));

    // Only the old writer records these.
    let last_tagged = scene.cluster.revision();
    let untagged = scene.capture("untagged", &scene.public);
    let refused = scene.restore(&format!("{KEY} --accept-loss")).unwrap_err().code_is(5);
    refused.stderr_has(&[&format!("select the point revision:{last_tagged}")]);
    assert_eq!(scene.find_unauthenticated().unwrap()["severity"], "problem");
    scene.run(&format!("verify --all {KEY}")).code_is(6).stderr_has(&["not authenticated"]);
    assert!(
        list_files(&scene.path("repo"))
            .iter()
            .all(|file| !file.to_string_lossy().contains("damaged"))
    );

    // Once `latest` has later data, the old writer's backup only names its host.
    let backup = name_of(&scene.back_up(&scene.public).code_is(6));
    scene.write("genuine");
    scene.back_up(KEY).done();
    let finding = scene.find_unauthenticated().unwrap();
    assert_eq!(finding["severity"], "warning", "{finding}");
    assert!(finding["message"].as_str().unwrap().contains("does not authenticate its backups yet"));

    let plan = scene.run(&format!("confirm --unauthenticated --dry-run {KEY}")).ok().stdout;
    assert!(plan.contains(&backup) && plan.contains("history within"), "{plan}");
    assert_eq!(scene.list(KEY, "unauthenticated"), [backup.as_str()]);
    scene.run(&format!("confirm --unauthenticated --yes {KEY}")).ok();
    assert_eq!(scene.run("log").ok().stdout.matches(" confirm ").count(), 1);
    assert_eq!(scene.restore(&format!("{KEY} --at {backup}")).unwrap(), untagged);
    assert_eq!(scene.find_unauthenticated(), None);

    // A copy without a key keeps all of it authenticated.
    scene.run("copy --all --to ./copy").ok();
    assert!(scene.restore(&format!("{at_earlier} --repo ./copy")).unwrap().starts_with("earlier"));
    scene.run(&format!("verify --all {KEY} --repo ./copy")).ok();
}

#[test]
fn rewriting_keeps_genuine_data_authenticated_and_a_forgery_unauthenticated() {
    let scene = Scene::new();
    let genuine = scene.capture("genuine", KEY);
    let last = scene.cluster.revision();
    scene.capture("stranger", &scene.public);
    scene.run(&format!("history base {KEY}")).code_is(5).stderr_has(&["not authenticated"]);
    let forged = name_of(&scene.back_up(&scene.public).done());
    let new_public = create_key(&scene.cluster, "new.txt");
    let both = format!("{KEY} --identity new.txt {new_public}");

    scene.run(&format!("copy --all --to ./copy {both}")).code_is(6).stderr_has(&[&forged]);
    scene.run(&format!("rekey --all {KEY} {new_public}")).code_is(5).stderr_has(&["writer key"]);
    for command in ["rekey --all", "copy --all --to ./plain"] {
        scene.run(&format!("{command} {both} --allow-unauthenticated")).code_is(2);
    }
    // The first backup with another key must not adopt what the old key has set aside.
    copy_tree(&scene.path("repo"), &scene.path("rotated"));
    scene.back_up("--identity new.txt --repo ./rotated").done();
    let keys = format!("{KEY} --identity new.txt --repo ./rotated");
    assert!(scene.list(&keys, "unauthenticated").contains(&forged));
    scene.run(&format!("rekey --all {both}")).code_is(6).stderr_has(&[&forged]);
    let with_new_key = scene.run("confirm --unauthenticated --yes --identity new.txt");
    with_new_key.code_is(5).stderr_has(&[&forged, "other keys"]);

    for repository in ["./repo", "./copy"] {
        let new = format!("--identity new.txt --repo {repository} --accept-loss");
        assert_eq!(scene.restore(&format!("{new} --at revision:{last}")).unwrap(), genuine);
        scene.restore(&new).unwrap_err().code_is(5).stderr_has(&["history is not authenticated"]);
    }
}

#[test]
fn a_copy_adopts_nothing_in_its_destination() {
    let scene = Scene::new();
    let genuine = scene.write("genuine");
    scene.back_up(KEY).ok();
    scene.write("stranger");
    let forged = name_of(&scene.back_up(&format!("{} --repo ./copy", scene.public)).done());

    let copied = scene.run(&format!("copy --all --to ./copy {KEY}")).code_is(6);
    copied.stderr_has(&[&forged, "confirm --unauthenticated --repo ./copy"]);
    scene.restore(&format!("{KEY} --repo ./copy")).unwrap_err().code_is(3);
    assert_eq!(scene.restore(&format!("{KEY} --repo ./copy --accept-loss")).unwrap(), genuine);
}

#[test]
fn only_a_holder_of_the_key_confirms_a_loss() {
    let mut scene = Scene::new();
    (0..5).for_each(|_| drop(scene.write("before")));
    scene.back_up(KEY).ok();
    scene.cluster.stop_all();
    scene.cluster.set_data_aside();
    scene.cluster.start_all();
    let after = scene.write("after");
    let name = name_of(&scene.back_up(KEY).code_is(6));

    let confirm = format!("prune --first-after-reset {name}");
    scene.run(&confirm).code_is(5).stderr_has(&["no key here"]);
    fs::create_dir_all(scene.path("repo/prod/anew")).unwrap();
    fs::write(scene.path(&format!("repo/prod/anew/{name}.json")), "{}").unwrap();
    scene.restore(KEY).unwrap_err();
    let plan = scene.run(&format!("confirm --unauthenticated --dry-run {KEY}")).ok().stdout;
    assert!(plan.contains(&format!("loss before backup {name}")), "{plan}");

    scene.run(&format!("{confirm} {KEY}")).ok();
    let both = format!("{KEY} --identity new.txt {}", create_key(&scene.cluster, "new.txt"));
    scene.run("copy --all --to ./plain").done();
    scene.run(&format!("copy --all --to ./encrypted {both}")).done();
    scene.run(&format!("rekey --all {both}")).ok();
    for (key, repository) in [("key", "plain"), ("new", "encrypted"), ("new", "repo")] {
        let restored = scene.restore(&format!("--identity {key}.txt --repo ./{repository}"));
        assert_eq!(restored.unwrap(), after);
    }
}

#[test]
fn a_writer_key_tags_for_one_cluster_and_cannot_decrypt() {
    let scene = Scene::new();
    let printed = scene.run(&format!("init --print-writer-key {KEY}")).ok().stdout;
    assert!(!printed.contains("AGE-SECRET-KEY"), "the private key is in the writer key's file");
    fs::write(scene.path("writer.txt"), printed.replace('\n', "\r\n")).unwrap();
    scene.require_tags();
    let writer = format!("{} --writer-key writer.txt", scene.public);

    let genuine = scene.capture("genuine", &writer);
    assert_eq!(scene.restore(KEY).unwrap(), genuine);
    scene.restore("--identity writer.txt").unwrap_err().code_is(2);
    let backup = scene.back_up("--writer-key writer.txt --repo ./alone").done().json();
    assert!(backup["results"][0]["manifest"]["encryption"].is_object(), "{backup}");
    let secret = printed.lines().nth(1).unwrap();
    for flag in ["--writer-key", "--identity", "--recipient"] {
        let pasted = scene.back_up(&format!("{flag} {secret}")).code_is(2);
        assert!(!pasted.stderr.contains(&secret[25..60]), "{flag} shows the key");
    }
    let config = format!(
        "repositories:\n- {{name: main, url: {}, writer-keys: [{}]}}\n\
         clusters:\n- {{name: prod, endpoints: ['{}'], schedule: '@daily', repositories: [main]}}\n",
        scene.path("repo").display(),
        scene.path("gone.txt").display(),
        scene.cluster.endpoints(),
    );
    fs::write(scene.path("config.yaml"), config).unwrap();
    let configured = "--config config.yaml --repo main";
    for command in ["backup", "prune --keep-last 1"] {
        let refused = scene.run(&format!("{command} {configured}"));
        refused.code_is(2).stderr_has(&["cannot read", "gone.txt"]);
    }
    let other_public = create_key(&scene.cluster, "other.txt");
    scene.back_up(&format!("{other_public} --writer-key writer.txt")).code_is(2);
    let other_name = scene.back_up(&format!("{writer} --cluster other --repo ./second"));
    other_name.code_is(2).stderr_has(&["no writer key", "other"]);

    fs::write(scene.path("writer.txt"), &printed[..printed.len() - 9]).unwrap();
    let cut = scene.back_up(&writer).code_is(2).stderr_has(&["line 2", "writer.txt"]);
    assert!(!cut.stderr.contains(&printed[printed.len() - 40..printed.len() - 20]), "{cut}");
}

#[test]
fn a_copy_keeps_the_tag_of_a_manifest_with_unknown_fields() {
    let scene = Scene::new();
    let genuine = scene.write("genuine");
    let name = name_of(&scene.back_up(KEY).ok());
    let mut identities = codec::Identities::none();
    identities.add_file(&scene.path("key.txt"), |_| unreachable!()).unwrap();
    let keys = codec::TagKeys::of(&identities).for_cluster("prod");
    // This follows the manual's description of the tag.
    edit_json(&scene.path(&format!("repo/prod/snapshots/{name}/manifest.json")), |manifest| {
        manifest["etcd"]["of_a_later_release"] = 1.into();
        let mut message = manifest.clone();
        for field in ["tags", "fence", "generation"] {
            message.as_object_mut().unwrap().remove(field);
        }
        message["object"].as_object_mut().unwrap().remove("name");
        message.sort_all_objects();
        let tag = keys.tag("manifest", message.to_string().as_bytes())[0];
        manifest["tags"][0] =
            String::from_iter(tag.as_ref().iter().map(|byte| format!("{byte:02x}"))).into();
    });
    scene.require_tags();
    scene.run("copy --all --to ./copy").ok();
    assert_eq!(scene.restore(&format!("{KEY} --repo ./copy")).unwrap(), genuine);
}

/// Changes the objects of `prod` in a repository, with the objects of other ones as material.
struct Forger {
    random: u64,
    target: PathBuf,
    /// Directories of a cluster: the stranger's, and another cluster's with the same key.
    material: [PathBuf; 2],
}

impl Forger {
    fn below(&mut self, limit: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % limit
    }

    fn pick(&mut self, directory: &Path, ending: &str) -> Option<PathBuf> {
        let mut files = list_files(directory);
        files.retain(|file| file.to_string_lossy().ends_with(ending));
        (!files.is_empty()).then(|| files.swap_remove(self.below(files.len())))
    }

    fn change(&mut self) -> Option<()> {
        let target = self.target.clone();
        let which = self.below(2);
        let source = self.material[which].clone();
        match self.below(8) {
            // Adds or replaces a backup, with its own tags or with genuine ones.
            kind @ (0 | 1) => {
                let from = self.pick(&source, "manifest.json")?;
                let own = self.pick(&target, "manifest.json")?;
                let genuine: Value = serde_json::from_slice(&fs::read(&own).unwrap()).ok()?;
                let to =
                    if kind == 0 { target.join(from.strip_prefix(&source).unwrap()) } else { own };
                copy_tree(from.parent()?, to.parent()?);
                let id = to.parent()?.file_name()?.to_str()?;
                edit_json(&to, |manifest| {
                    manifest["cluster"] = "prod".into();
                    manifest["id"] = id.into();
                    if manifest["tags"].is_null() && genuine["tags"].is_array() {
                        manifest["tags"] = genuine["tags"].clone();
                    }
                });
            }
            2 | 3 => copy_tree(&source.join("history"), &target.join("history")),
            4 => {
                let ending = ["manifest.json", ".age", ".log"][self.below(3)];
                let [one, other] = [self.pick(&target, ending)?, self.pick(&target, ending)?];
                let bytes = fs::read(&one).unwrap();
                fs::copy(&other, &one).unwrap();
                fs::write(other, bytes).unwrap();
            }
            5 => {
                let field = ["revision", "live_keys", "compact_revision"][self.below(3)];
                let value = self.below(20);
                let manifest = self.pick(&target, "manifest.json")?;
                edit_json(&manifest, |manifest| manifest["etcd"][field] = value.into());
            }
            // Replays a manifest as a further generation, with foreign data.
            6 => {
                let own = self.pick(&target, "manifest.json")?;
                fs::copy(self.pick(&source, "db.zst.age")?, own.with_file_name("db.2.zst.age"))
                    .unwrap();
                fs::copy(&own, own.with_file_name("manifest.2.json")).unwrap();
                edit_json(&own.with_file_name("manifest.2.json"), |manifest| {
                    manifest["generation"] = 2.into();
                    manifest["object"]["name"] = "db.2.zst.age".into();
                });
            }
            _ => fs::remove_file(self.pick(&target, "")?).unwrap(),
        }
        Some(())
    }
}

#[test]
fn seeded_forgeries_give_genuine_data_or_a_refusal() {
    let scene = Scene::new();
    scene.require_tags();
    scene.capture("genuine", KEY);
    scene.back_up(KEY).ok();
    scene.capture("genuine", KEY);
    // Both continue the genuine timeline and pass every hash, so only their tags give them away.
    copy_tree(&scene.path("repo"), &scene.path("forged"));
    let stranger = format!("{} --repo ./forged", scene.public);
    scene.capture("stranger", &stranger);
    scene.back_up(&stranger).done();
    let sibling = format!("{KEY} --repo ./sibling --cluster other");
    copy_tree(&scene.path("forged/prod/history"), &scene.path("sibling/other/history"));
    fs::copy(scene.path("repo/lifeboat.json"), scene.path("sibling/lifeboat.json")).unwrap();
    scene.capture("sibling", &sibling);
    let unchecked = scene.restore(&format!("{KEY} --repo ./forged --allow-unauthenticated"));
    assert!(unchecked.unwrap().starts_with("stranger"));

    let (mut restored, mut refused) = (0, 0);
    for seed in 0..testbed::sample_or_exhaustive(40, 400) {
        let _ = fs::remove_dir_all(scene.path("changed"));
        copy_tree(&scene.path("repo"), &scene.path("changed"));
        let material = [scene.path("forged/prod"), scene.path("sibling/other")];
        let mut forger = Forger { random: seed, target: scene.path("changed/prod"), material };
        for _ in 0..=forger.below(4) {
            forger.change();
        }
        let revision = 2 + forger.below(usize::try_from(scene.cluster.revision()).unwrap());
        for at in ["latest".to_owned(), format!("revision:{revision}")] {
            match scene.restore(&format!("{KEY} --repo ./changed --accept-loss --at {at}")) {
                Ok(owner) => {
                    assert!(owner.starts_with("genuine"), "seed {seed}, {at}: {owner}");
                    restored += 1;
                }
                Err(run) => {
                    assert!(matches!(run.code, Some(1..=5)), "seed {seed}, {at}: {run}");
                    refused += 1;
                }
            }
        }
    }
    assert!(restored >= 10 && refused >= 10, "{restored} restored, {refused} refused");
}

#[test]
fn stored_tags_and_adopted_data_of_1_2_0_restore() {
    let scene = Scene::new();
    let archive = testbed::fixtures::fixture("authenticated.tar.gz");
    Tool::new("tar").run(["-xf".as_ref(), &*archive, "-C".as_ref(), scene.cluster.folder()]).ok();
    let key = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";
    fs::write(scene.path("key.txt"), format!("{REQUIRE}{key}\n")).unwrap();
    for (revision, writer) in [(2, "old"), (4, "old"), (5, "new"), (7, "new")] {
        let owner = scene.restore(&format!("{KEY} --at revision:{revision}")).unwrap();
        assert_eq!(owner, format!("{writer}-{revision}"));
    }
}
