//! Making data directories from a snapshot: the flags and the steps that `snapshot restore` and `restore` share.

mod hosts;
mod members;
mod notes;

use crate::{
    commands::{findings, save::note_local_locks},
    context::{CommandContext, InvokedAs},
    interrupt::Interrupt,
    output::{self, Format},
    progress::ByteProgress,
    report::{Exit, Failure},
    revision_bump::RevisionBump,
    undone::{UndoneLookup, UndoneSummary},
};
use history::{ChosenPoint, RestorePoint};
use inspect::UndoneSearch;
use members::DEFAULT_NAME;
pub(crate) use notes::print_alarm_notes;
use notes::{print_notes, print_owner_note};
use recover::find_old_data_floor;
use restore::{
    Destination, Progress, RestorePlan, RestoredCluster, RevisionFloor, Room, Staged,
    TargetVersion, format_members, raised, release_of,
};
use snapshot::{DigestRule, Fetched, Snapshot};
use source::{Drift, PinnedPoint};
use std::{collections::BTreeMap, ops::ControlFlow, path::PathBuf};
use units::Revision;

const HEADING: &str = "New cluster";

/// The new cluster that a snapshot is restored to.
#[derive(Debug, clap::Args)]
pub(crate) struct NewClusterArgs {
    /// Member to restore [default: `default`; for `lifeboat restore`, the backup's member if it has
    /// only one]
    #[arg(long, help_heading = HEADING)]
    name: Option<String>,

    /// Members of the new cluster, as NAME=PEER_URL,… [default: the backup's with --name or
    /// --all-members, else default=http://localhost:2380]
    #[arg(long, value_name = "MEMBERS", help_heading = HEADING)]
    initial_cluster: Option<String>,

    /// Token for cluster and member IDs [default: etcd-cluster; with --all-members, a new one]
    #[arg(long, value_name = "TOKEN", help_heading = HEADING)]
    initial_cluster_token: Option<String>,

    /// Peer URLs of the member [default: its URLs in --initial-cluster]
    #[arg(long, value_name = "URLS", help_heading = HEADING)]
    initial_advertise_peer_urls: Option<String>,

    /// New or empty data directory [default: NAME.etcd]
    #[arg(long, value_name = "DIR", conflicts_with = "all_members")]
    data_dir: Option<PathBuf>,

    /// New or empty WAL directory [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", conflicts_with = "all_members")]
    wal_dir: Option<PathBuf>,

    /// Bump the revision by N (auto: 1000000000) and mark earlier ones compacted [default: auto;
    /// for `snapshot restore`, 0]
    #[arg(long, value_name = "N|auto", help_heading = HEADING)]
    bump_revision: Option<RevisionBump>,

    /// Accepted for etcdutl compatibility; implied by --bump-revision
    #[arg(long, requires = "bump_revision", help_heading = HEADING)]
    mark_compacted: bool,

    /// Restore every member, each to DIR/NAME
    #[arg(long, value_name = "DIR", conflicts_with_all = ["name", "initial_advertise_peer_urls"])]
    all_members: Option<PathBuf>,

    /// etcd version that will run the data: 3.4 to 3.7 [default: the backup's, else the snapshot's]
    ///
    /// A later version is treated as the latest supported one, with a note.
    #[arg(long, value_name = "VERSION", value_parser = parse_target_release, help_heading = HEADING)]
    target_version: Option<TargetRelease>,

    /// Restore this member as a learner; repeatable
    ///
    /// If the members come from the backup, its learners stay learners.
    #[arg(long = "learner", value_name = "NAME", help_heading = HEADING)]
    learners: Vec<String>,

    /// Accepted for etcdutl compatibility, and ignored
    #[arg(long, value_name = "BYTES", hide = true)]
    initial_memory_map_size: Option<u64>,

    /// Show the plan and any problems, without restoring
    ///
    /// The exit code is the one that the restore would have. A snapshot file is read and verified.
    /// For a repository, the plan also shows the backup's age, the data that would be lost and the
    /// disk space required.
    #[arg(long, short = 'n', alias = "plan")]
    pub(crate) dry_run: bool,

    /// Whether a line that names no member makes etcdutl's `default`, whoever the members were.
    #[arg(skip)]
    pub(crate) has_etcdutl_defaults: bool,
}

/// The value of `--target-version`: the release as it was written, and the format that it needs.
#[derive(Clone, Debug)]
struct TargetRelease {
    release: String,
    version: TargetVersion,
}

fn parse_target_release(text: &str) -> Result<TargetRelease, &'static str> {
    let version =
        TargetVersion::of_release(text).ok_or("expected etcd 3.4 or later, for example 3.7")?;
    Ok(TargetRelease { release: text.to_owned(), version })
}

/// What is printed about a finished restore. The order of the fields is that of the JSON.
#[derive(serde::Serialize)]
struct RestoreSummary {
    revision: Revision,
    /// The same as `revision`, under the name that it has in the plan of `restore --dry-run`.
    restored_revision: Revision,
    target_version: String,
    cluster_id: String,
    token: String,
    #[serde(skip_serializing_if = "output::is_default")]
    dry_run: bool,
    #[serde(flatten)]
    undone: UndoneSummary,
    #[serde(skip)]
    member_ids: BTreeMap<String, String>,
}

#[derive(serde::Serialize)]
struct RestoreSummaryJson {
    #[serde(flatten)]
    restored: RestoreSummary,
    members: Vec<RestoredMemberJson>,
}

#[derive(serde::Serialize)]
struct RestoredMemberJson {
    name: String,
    id: String,
    data_dir: String,
}

/// The cluster to be made.
pub(crate) struct PlannedCluster {
    cluster: RestoredCluster,
    /// The member that is restored, unless all are.
    name: String,
    /// Whether the members are those of the backup.
    has_former_members: bool,
    /// Whether `cluster` is a placeholder until the snapshot is read, as the manifest lists nobody.
    pub(crate) lacks_members: bool,
    token: String,
    /// The version that the backed-up cluster ran, if it is known.
    version: Option<TargetVersion>,
    /// The backup's revision, by its manifest.
    revision: Option<Revision>,
    /// The hash over all pairs, by the backup's manifest.
    hash: Option<u32>,
    /// Notes for the user on what was assumed, and on what becomes of learners. For a backup they are printed with the plan,
    /// for a file once it has been read.
    pub(crate) notes: Vec<String>,
    /// The request to use instead if the members are restored one by one. It is checked when the
    /// snapshot has been read, because a file's members are not known earlier.
    pub(crate) pinned: Option<PinnedPoint>,
    /// Set if what the restore undoes is still to be reported, once the snapshot has been read.
    pub(crate) undone_lookup: Option<UndoneLookup>,
    /// What the bump of a file is checked against, once its revision is known.
    pub(crate) floor: Option<RevisionFloor>,
}

impl PlannedCluster {
    /// Adds notes on what becomes of `learned`, the members that had no vote.
    fn note_learners(&mut self, learned: &[String]) {
        let members = self.cluster.members();
        for member in members.iter().filter(|member| learned.contains(&member.name)) {
            let name = &member.name;
            self.notes.push(match member.is_learner {
                true => format!("{name} was a learner, and is restored as a learner (non-voting)"),
                false => format!("{name} was a learner, and becomes a voting member; pass --learner {name} to keep it a learner"),
            });
        }
        let learners = members.iter().filter(|member| member.is_learner).count();
        if learners > 1 {
            self.notes.push(format!(
                "etcd 3.6 and later need --max-learners {learners} to start with {learners} learners"
            ));
        }
    }

    /// The new cluster, as `--initial-cluster` has it.
    pub(crate) fn initial_cluster(&self) -> String {
        let mut members: Vec<_> = self.cluster.members().iter().collect();
        members.sort_by_key(|member| &member.name);
        format_members(members.into_iter().map(|member| (&*member.name, &*member.peer_urls)))
    }
}

impl NewClusterArgs {
    /// Plans the cluster for a backup: with the members and the version that it names, unless the flags say otherwise.
    pub(crate) fn plan_cluster_of_point(
        &self,
        point: &ChosenPoint,
    ) -> Result<PlannedCluster, Failure> {
        let (etcd, revision) = (&point.backup.manifest.etcd, point.revision());
        let lacks_members = etcd.members.is_empty() && self.initial_cluster.is_none();
        let mut planned = if lacks_members {
            self.plan_cluster()
        } else {
            self.plan_cluster_after(&etcd.members)
        }?;
        planned.notes.extend(lacks_members.then(|| {
            "the manifest lists no members, so they will be read from the snapshot; the plan shows a placeholder".to_owned()
        }));
        if self.target_version.is_none()
            && let Some(release) = &etcd.version
        {
            planned.version = TargetVersion::nearest(release);
            planned.notes.extend(planned.version.and_then(|version| version.note(release)));
        }
        Ok(PlannedCluster {
            lacks_members,
            revision: Some(revision),
            hash: (revision == etcd.revision).then_some(etcd.hash),
            ..planned
        })
    }

    /// The folder that the data directories will be in. It has room for them, so temporary files go there, too.
    pub(crate) fn parent_folder(&self) -> Result<PathBuf, Failure> {
        Ok(self.destination(DEFAULT_NAME).parent()?)
    }

    /// Fails now where the restore is known to fail later: if the destination is in use, or the revision cannot be raised by
    /// `bump`.
    pub(crate) fn check_feasible(
        &self,
        planned: &PlannedCluster,
        bump: u64,
    ) -> Result<(), Failure> {
        self.destination(&planned.name).check(&planned.cluster)?;
        raised(planned.revision.unwrap_or(Revision::FIRST), bump)?;
        Ok(())
    }

    /// Where the data directories will be, and how many bytes they take if the database has `database_bytes`.
    pub(crate) fn space_needed(
        &self,
        planned: &PlannedCluster,
        database_bytes: u64,
    ) -> (PathBuf, u64) {
        let destination = self.destination(&planned.name);
        let bytes = destination.bytes(&planned.cluster, database_bytes);
        match destination {
            Destination::AllMembers { dir } => (dir, bytes),
            Destination::Member { data_dir, .. } => (data_dir, bytes),
        }
    }

    /// The data directory of each member that is made.
    pub(crate) fn data_dirs(&self, planned: &PlannedCluster) -> Vec<(String, PathBuf)> {
        self.destination(&planned.name).data_dirs(&planned.cluster)
    }

    /// The etcd version that the directories are for, if the flags or the backup name one.
    pub(crate) fn target_version(&self, planned: &PlannedCluster) -> Option<TargetVersion> {
        self.target_version.as_ref().map(|said| said.version).or(planned.version)
    }

    /// Verifies the snapshot, builds the data directories, and puts them in place.
    pub(crate) fn restore(
        &self,
        context: &CommandContext,
        mut planned: PlannedCluster,
        snapshot: Snapshot<Fetched>,
        rule: DigestRule,
        mut bump: u64,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        self.check_feasible(&planned, bump)?;
        if rule == DigestRule::Required && snapshot.stored_digest().is_none() {
            // It will be refused, but whatever else is wrong with it is reported first.
            let refused = snapshot.verify(rule, &mut |finding| findings::print_finding(&finding));
            return Err(refused.expect_err("a file without a digest is not proved").into());
        }
        let snapshot = snapshot.walk(&mut |finding| findings::print_finding(&finding))?;
        let found = snapshot.survey().revision();
        if let Some(said) = planned.revision.filter(|said| *said != found) {
            return Err(Failure::damaged(
                format!(
                    "the manifest records revision {said}, but the snapshot is at revision {found}"
                ),
                "find out who changed the manifest; `lifeboat verify` reports any other differences",
            ));
        }
        // The digest was computed on the way to the disk, this hash of what came back from it.
        let found = snapshot.survey().status_hash;
        if let Some(said) = planned.hash.filter(|said| *said != found) {
            return Err(Failure::damaged(
                format!(
                    "the manifest records hash {said}, but the unpacked snapshot has hash {found}"
                ),
                "check the disk that the snapshot was unpacked to, and run `lifeboat verify` to check the backup",
            ));
        }
        let target = match self.target_version(&planned) {
            Some(target) => target,
            None => {
                let target = TargetVersion::of_snapshot(&snapshot)?;
                let note = release_of(&snapshot).and_then(|release| target.note(release));
                note.iter().for_each(|note| stderr_line!("warning: {note}"));
                target
            }
        };
        let (mut pinned, undone_lookup) = (planned.pinned.take(), planned.undone_lookup.take());
        if planned.revision.is_none() {
            let at = pinned.as_ref().and_then(|pinned| pinned.at.clone());
            let revision = snapshot.survey().revision();
            if let Some(raised) = self.raise_bump(planned.floor.take(), at, revision, bump) {
                (bump, pinned) = (raised.bump, Some(raised));
            }
        }
        if planned.revision.is_none() || planned.lacks_members {
            // For a file, only now is it known who the members were.
            planned = self.plan_cluster_after(&snapshot.survey().members)?;
            if planned.has_former_members {
                info_line!(
                    "note: using the members from the snapshot: {}",
                    planned.initial_cluster()
                );
            }
            planned.notes.iter().for_each(|note| info_line!("note: {note}"));
        }
        self.check_same_on_each_host(&planned, pinned)?;
        let destination = self.destination(&planned.name);
        if self.dry_run {
            let needed = self.space_needed(&planned, snapshot.db().size());
            Room::of(&[needed])?.iter().try_for_each(Room::check)?;
        }
        let PlannedCluster { cluster, token, .. } = planned;
        let plan = RestorePlan::new(&snapshot, cluster, destination.clone(), target, bump)?;
        let mut restored = RestoreSummary::from_plan(&plan, token, self.dry_run);
        if let Some(lookup) = undone_lookup {
            let survey = snapshot.survey();
            let members = survey.members.iter().map(|member| member.id).collect();
            let mut search = UndoneSearch::new(survey.revision(), members);
            search.raft_index = survey.meta.consistent_index;
            restored.undone = lookup.run(search, Some(interrupt))?;
            if !self.dry_run {
                stderr_text!("{}", restored.undone.to_text());
            }
        }
        if self.dry_run {
            let data_dirs = destination.data_dirs(plan.cluster());
            snapshot.prove(rule, &mut |finding| findings::print_finding(&finding))?;
            return restored.print(context, &data_dirs);
        }
        destination.named_dirs().into_iter().for_each(note_local_locks);
        let staged = build_directories(&plan, interrupt)?;
        let snapshot = snapshot.prove(rule, &mut |finding| findings::print_finding(&finding))?;
        if interrupt.is_requested() {
            return Err(Failure::interrupted());
        }
        let survey = snapshot.survey().clone();
        let report = staged.commit(snapshot)?;
        print_notes(&survey, bump, report.database_bytes);
        print_owner_note(&destination, &report);
        restored.print(context, &report.data_dirs)
    }

    /// The value of `--bump-revision`, if it was given.
    pub(crate) fn given_bump(&self) -> Option<u64> {
        self.bump_revision.map(RevisionBump::amount)
    }

    /// Checks `bump` against `floor` and the old data next to the destination. If it must be larger,
    /// returns the request that has the larger bump.
    pub(crate) fn raise_bump(
        &self,
        floor: Option<RevisionFloor>,
        at: Option<RestorePoint>,
        revision: Revision,
        bump: u64,
    ) -> Option<PinnedPoint> {
        if self.has_etcdutl_defaults && bump == 0 {
            return None;
        }
        let floor = floor.max(find_old_data_floor(self.destination(DEFAULT_NAME).path()));
        let bump = self.bump_revision.unwrap_or_default().check(floor, revision, bump)?;
        Some(PinnedPoint { drift: Drift::RaisedBump, at, bump })
    }

    fn choose_token(&self) -> Result<String, Failure> {
        match (&self.initial_cluster_token, &self.all_members) {
            (Some(token), _) => Ok(token.clone()),
            (None, None) => Ok("etcd-cluster".to_owned()),
            (None, Some(_)) => make_token(),
        }
    }

    fn destination(&self, member: &str) -> Destination {
        let folder_name = self.name.as_deref().unwrap_or(DEFAULT_NAME);
        match &self.all_members {
            Some(dir) => Destination::AllMembers { dir: dir.clone() },
            None => Destination::Member {
                name: member.to_owned(),
                data_dir: self
                    .data_dir
                    .clone()
                    .unwrap_or_else(|| PathBuf::from(format!("{folder_name}.etcd"))),
                wal_dir: self.wal_dir.clone(),
            },
        }
    }
}

/// Makes a token that no other restore has, as etcd takes two clusters with the same URLs and token for one.
fn make_token() -> Result<String, Failure> {
    let mut random = [0; 8];
    rustix::rand::getrandom(&mut random, rustix::rand::GetRandomFlags::empty()).map_err(|e| {
        Failure::new(
            Exit::Failed,
            format!("cannot generate a random cluster token: {e}"),
            "pass --initial-cluster-token",
        )
    })?;
    Ok(format!("lifeboat-{:016x}", u64::from_ne_bytes(random)))
}

fn build_directories(plan: &RestorePlan<'_>, interrupt: &Interrupt) -> Result<Staged, Failure> {
    let bar = ByteProgress::new("building", 0);
    Ok(plan.build(&|progress| {
        match progress {
            Progress::Building(total) => bar.set_total(total),
            Progress::Built(more) => bar.add(more),
            Progress::Syncing => bar.announce_step("verifying and syncing"),
        }
        if interrupt.is_requested() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?)
}

impl RestoreSummary {
    fn from_plan(plan: &RestorePlan<'_>, token: String, dry_run: bool) -> Self {
        Self {
            revision: plan.revision(),
            restored_revision: plan.revision(),
            target_version: plan.target().to_string(),
            cluster_id: plan.cluster().id().to_string(),
            token,
            dry_run,
            undone: UndoneSummary::default(),
            member_ids: plan
                .cluster()
                .members()
                .iter()
                .map(|member| (member.name.clone(), member.id.to_string()))
                .collect(),
        }
    }

    fn print(
        self,
        context: &CommandContext,
        data_dirs: &[(String, PathBuf)],
    ) -> Result<(), Failure> {
        let members = data_dirs.iter().map(|(name, data_dir)| RestoredMemberJson {
            name: name.clone(),
            id: self.member_ids.get(name).cloned().unwrap_or_default(),
            data_dir: data_dir.display().to_string(),
        });
        let members: Vec<_> = members.collect();
        match (context.invoked_as, context.format) {
            // etcdctl and etcdutl print nothing but logs.
            (InvokedAs::EtcdTool, _) if !self.dry_run => {
                info_line!("{}", self.render(&members).trim_end());
            }
            (_, Format::Json) => {
                output::print_result(&output::to_compatible_json_line(&RestoreSummaryJson {
                    restored: self,
                    members,
                }))?;
            }
            _ => output::print_result(&self.render(&members))?,
        }
        Ok(())
    }

    fn render(&self, members: &[RestoredMemberJson]) -> String {
        let verb = if self.dry_run { "would restore" } else { "restored" };
        let mut text = format!(
            "{verb} revision {} for etcd {}, cluster {}, token {}\n",
            self.revision, self.target_version, self.cluster_id, self.token
        );
        for member in members {
            text += &format!("{}, {}, {}\n", member.name, member.id, member.data_dir);
        }
        if self.dry_run {
            text += &self.undone.to_text();
        }
        text
    }
}
