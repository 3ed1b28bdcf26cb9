use super::*;
use age::secrecy::ExposeSecret;
use backup::{Job, Options, Source, Target};
use codec::Encoding;
use repository::{Manifest, drills::DrillCause};
use settings::PointChoice;
use std::{fs, num::NonZeroU32};
use stores::Store;
use tempfile::TempDir;

fn new_key() -> Identities {
    let mut key = Identities::none();
    key.add(testbed::generate_age_key().to_string().expose_secret(), "the test").unwrap();
    key
}

/// A repository with one backup.
struct Stored {
    directory: TempDir,
    repository: Repository,
    manifest: Manifest,
}

impl Stored {
    async fn encrypted_to(key: &Identities) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::local(directory.path());
        let encoding = Encoding { recipients: key.recipients(), ..Encoding::default() };
        let job = Job {
            cluster: "prod".parse().unwrap(),
            source: Source::File {
                path: testbed::fixtures::fixture("3.5.30/base.db"),
                digest: snapshot::DigestRule::Required,
                identities: Identities::none(),
            },
            targets: vec![Target {
                name: "a".into(),
                store: store.clone(),
                encoding,
                may_expose: false,
            }],
            options: Options::default(),
        };
        let mut report = backup::run(&job, &Watcher::none(), std::future::pending()).await.unwrap();
        let manifest = report.results.remove(0).result.unwrap();
        Self { directory, repository: Repository::open(store).await.unwrap(), manifest }
    }

    fn request(&self, scope: VerifyScope) -> VerifyRequest<'_> {
        VerifyRequest::new(&self.repository, &self.manifest.cluster, self.directory.path(), scope)
    }

    fn flip_last_bit(&self) {
        let path = self.directory.path().join(self.manifest.db_path());
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(path, bytes).unwrap();
    }

    async fn records(&self) -> Vec<CheckRecord> {
        self.repository.read_checks(&self.manifest.cluster).await.unwrap()
    }
}

fn describe(report: &VerifyReport) -> &'static str {
    match (report.has_damage(), report.failure(), report.sound, report.is_checksums_only) {
        (true, None, 0, _) => "damaged",
        (false, Some(it), 0, _) if it.to_drill_cause() == DrillCause::MissingIdentity => "failed",
        (false, None, 1, true) => "checksummed",
        (false, None, 1, false) => "verified",
        _ => panic!("{report:?}"),
    }
}

#[tokio::test]
async fn a_backup_is_verified_only_if_its_content_was_read() {
    let (key, wrong, none) = (&new_key(), &new_key(), &Identities::none());
    // The backup's key, the verification's key, allow_checksums_only, damage, and the result.
    let table = [
        (none, none, false, false, "verified"),
        (none, none, true, false, "verified"),
        (none, none, true, true, "damaged"),
        (key, key, false, false, "verified"),
        (key, key, false, true, "damaged"),
        (key, wrong, false, false, "failed"),
        (key, none, false, false, "failed"),
        (key, none, true, false, "checksummed"),
        (key, none, true, true, "damaged"),
    ];
    let scopes = [
        VerifyScope::Newest,
        VerifyScope::Share(NonZeroU32::MIN),
        VerifyScope::Chosen(PointChoice::Latest),
    ];
    for (row, (owner, given, allow_checksums_only, is_damaged, expected)) in
        table.into_iter().enumerate()
    {
        for scope in &scopes {
            let stored = Stored::encrypted_to(owner).await;
            if is_damaged {
                stored.flip_last_bit();
            }
            let request = VerifyRequest { allow_checksums_only, ..stored.request(scope.clone()) };
            let report = request.run(given).await.unwrap();
            assert_eq!(describe(&report), expected, "row {row}, {scope:?}");
            let recorded = match stored.records().await.as_slice() {
                [] => "failed",
                [it] if it.verified.len() == 1 && it.is_success() && !it.keyless => "verified",
                [it] if it.verified.is_empty() && it.is_success() && it.keyless => "checksummed",
                [it] if it.damaged.len() == 1 => "damaged",
                other => panic!("{other:?}"),
            };
            assert_eq!(recorded, expected, "row {row}, {scope:?}");
        }
    }
}

#[tokio::test]
async fn an_unreadable_old_manifest_fails_all_and_sample_but_not_a_single_backup() {
    let none = Identities::none();
    let failed = Some(FailureReason::Verification);
    let table = [
        (VerifyScope::All, failed),
        (VerifyScope::Share(NonZeroU32::new(7).unwrap()), failed),
        (VerifyScope::Chosen(PointChoice::Latest), None),
    ];
    for (scope, expected) in table {
        let stored = Stored::encrypted_to(&none).await;
        let old = repository::BackupId::new(1, "2020-01-01T00:00:00Z".parse().unwrap());
        let directory = stored.directory.path().join(format!("prod/snapshots/{old}"));
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("manifest.json"), "{").unwrap();

        let report = stored.request(scope.clone()).run(&none).await.unwrap();
        assert_eq!(report.failure().map(|failure| failure.reason), expected, "{scope:?}");
        let record = stored.records().await.remove(0);
        assert_eq!(record.verified, [stored.manifest.id], "{scope:?}");
        assert_eq!(record.is_success(), expected.is_none(), "{scope:?}");
        assert_eq!(record.share.is_some(), expected.is_some(), "the next share is due");
    }
}

#[tokio::test]
async fn a_quick_check_verifies_and_records_nothing() {
    let stored = Stored::encrypted_to(&new_key()).await;
    let request = VerifyRequest { quick: true, ..stored.request(VerifyScope::All) };
    let report = request.run(&Identities::none()).await.unwrap();
    assert_eq!((report.selected.len(), report.sound, report.failure()), (1, 0, None));
    assert!(stored.records().await.is_empty());
}

#[tokio::test]
async fn a_schedule_fails_if_every_backup_is_marked_as_damaged() {
    let none = Identities::none();
    let stored = Stored::encrypted_to(&none).await;
    stored.flip_last_bit();
    let request = stored.request(VerifyScope::Chosen(PointChoice::Random));
    assert!(request.run(&none).await.unwrap().has_damage());
    assert!(matches!(request.run(&none).await, Err(SelectError::AllDamaged(_))));
}

#[tokio::test]
async fn a_backup_that_is_pruned_meanwhile_is_not_damaged() {
    let none = Identities::none();
    let stored = Stored::encrypted_to(&none).await;
    let request = stored.request(VerifyScope::Newest);
    let plan = request.plan().await.unwrap();
    fs::remove_dir_all(stored.directory.path().join("prod/snapshots")).unwrap();
    let report = plan.run(&none, |_| Watcher::none(), |_, _| {}).await;
    assert_eq!((report.has_damage(), report.gone), (false, vec![stored.manifest.id]));
}
