//! Making data directories from a snapshot: the flags and the steps that `snapshot restore` and `restore` share.

mod hosts;
mod next_step;
mod notes;

use crate::{
    commands::{findings::print_finding, save::note_local_locks},
    context::{CommandContext, InvokedAs},
    interrupt::Interrupt,
    output::{self, Format},
    progress::ByteProgress,
    report::Failure,
    revision_bump::choose_bump,
    undone::{UndoneLookup, UndoneSummary},
};
use inspect::UndoneSearch;
pub(crate) use next_step::print_step_after_dry_run;
pub(crate) use notes::print_alarm_notes;
use notes::{describe_member_note, print_notes, print_owner_note};
use repository::manifest::Member;
use restore::{Destination, RevisionFloor, Room, TargetVersion, format_members, raised};
use source::{
    CheckedPoint, DEFAULT_NAME, Drift, LoadedPoint, MemberRequest, NewCluster, PinnedPoint,
    RepositoryPoint, RequestedBump, RestoreIntent, RestoreRequest, Restored, find_old_data_floor,
};
use std::path::PathBuf;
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

    /// Bump the revision by N (auto: above any earlier one) and mark earlier ones compacted
    /// [default: auto; for `snapshot restore`, 0]
    #[arg(long, value_name = "N|auto", help_heading = HEADING)]
    bump_revision: Option<RequestedBump>,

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
    #[arg(long, short = 'n')]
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
    pub(crate) request: RestoreRequest,
    token: String,
    has_former_members: bool,
    /// Whether the members are a placeholder until the snapshot is read.
    pub(crate) lacks_members: bool,
    /// What was assumed, and what becomes of learners.
    pub(crate) notes: Vec<String>,
}

impl PlannedCluster {
    /// Fails now if the destination is in use, or `revision` cannot be bumped by `bump`.
    pub(crate) fn check_feasible(&self, revision: Revision, bump: u64) -> Result<(), Failure> {
        self.request.destination.check(&self.request.cluster)?;
        raised(revision, bump)?;
        Ok(())
    }

    /// The data directory of each member that is restored.
    pub(crate) fn data_dirs(&self) -> Vec<(String, PathBuf)> {
        self.request.destination.data_dirs(&self.request.cluster)
    }

    /// The new cluster, as `--initial-cluster` has it.
    pub(crate) fn initial_cluster(&self) -> String {
        let mut members: Vec<_> = self.request.cluster.members().iter().collect();
        members.sort_by_key(|member| &member.name);
        format_members(members.into_iter().map(|member| (&*member.name, &*member.peer_urls)))
    }
}

impl NewClusterArgs {
    /// Plans the cluster that replaces the `former` members, which may not be known yet.
    fn plan_cluster(&self, former: Option<&[Member]>) -> Result<PlannedCluster, Failure> {
        let members = MemberRequest {
            name: self.name.as_deref(),
            advertised_urls: self.initial_advertise_peer_urls.as_deref(),
            all_members: self.all_members.is_some(),
            initial_cluster: self.initial_cluster.as_deref(),
            learners: &self.learners,
            has_etcdutl_defaults: self.has_etcdutl_defaults,
        };
        let token = self.choose_token();
        let NewCluster { cluster, name, has_former_members, notes } =
            members.plan(former, &token)?;
        let (given, destination) = (self.target_version.as_ref(), self.destination(&name));
        let target = given.map(|given| given.version);
        let lacks_members = former.is_none() && self.initial_cluster.is_none();
        // A real restore plans again once it knows the members, and prints the note then.
        let noted = given.filter(|_| self.dry_run || !lacks_members);
        let version_note = noted.and_then(|given| given.version.note(&given.release));
        let member_notes = notes.into_iter().map(describe_member_note);
        Ok(PlannedCluster {
            request: RestoreRequest {
                cluster,
                destination,
                target,
                bump: 0,
                is_like_etcdutl: self.has_etcdutl_defaults,
                intent: RestoreIntent::default(),
            },
            token,
            has_former_members,
            lacks_members,
            notes: version_note.into_iter().chain(member_notes).collect(),
        })
    }

    /// Checks the flags before a source without a manifest is read.
    pub(crate) fn check_flags(&self, bump: u64) -> Result<(), Failure> {
        self.plan_cluster(None)?.check_feasible(Revision::FIRST, bump)
    }

    /// Plans the cluster from the manifest of a point.
    pub(crate) fn plan_cluster_of_point(
        &self,
        point: &RepositoryPoint,
    ) -> Result<PlannedCluster, Failure> {
        let members = point.chosen.backup.manifest.etcd.members.as_slice();
        let mut planned = self.plan_cluster((!members.is_empty()).then_some(members))?;
        planned.notes.extend(planned.lacks_members.then(|| {
            "the manifest lists no members, so they will be read from the snapshot; the plan shows a placeholder".to_owned()
        }));
        Ok(planned)
    }

    /// A dry run's note on an unsupported etcd version. A real restore warns when it chooses one.
    pub(crate) fn note_version(&self, point: &RepositoryPoint) -> Option<String> {
        let is_noted = self.dry_run && self.target_version.is_none();
        let release = point.etcd_version.as_deref().filter(|_| is_noted)?;
        TargetVersion::nearest(release)?.note(release)
    }

    /// Plans the cluster from the members in the snapshot, and prints its notes.
    pub(crate) fn plan_cluster_of_snapshot(
        &self,
        context: &CommandContext,
        point: &CheckedPoint,
        pinned: Option<PinnedPoint>,
    ) -> Result<PlannedCluster, Failure> {
        let members: Vec<_> =
            point.snapshot.survey().members.iter().map(backup::describe_member).collect();
        let planned = self.plan_cluster(Some(&members))?;
        if planned.has_former_members {
            info_line!("note: using the members from the snapshot: {}", planned.initial_cluster());
        }
        planned.notes.iter().for_each(|note| info_line!("note: {note}"));
        self.check_same_on_each_host(context, &planned, pinned)?;
        Ok(planned)
    }

    /// The folder that the data directories will be in. It has room for them, so temporary files go there, too.
    pub(crate) fn parent_folder(&self) -> Result<PathBuf, Failure> {
        Ok(self.destination(DEFAULT_NAME).parent()?)
    }

    /// Restores a point without a manifest. Its revision and members are known once it is checked.
    pub(crate) fn restore_loaded(
        &self,
        context: &CommandContext,
        point: LoadedPoint,
        pinned: Option<PinnedPoint>,
        live_floor: Option<RevisionFloor>,
        undone_lookup: Option<UndoneLookup>,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let (bump, floor) = (point.bump(self.given_bump()), live_floor.max(point.floor()));
        let point = point.check(print_finding)?;
        let survey = point.snapshot.survey();
        let (bump, pinned) = self.settle_bump(floor, pinned, survey.revision(), bump)?;
        let mut planned = self.plan_cluster_of_snapshot(context, &point, pinned)?;
        planned.request.bump = bump;
        let mut undone = UndoneSummary::default();
        if let Some(lookup) = undone_lookup {
            let members = survey.members.iter().map(|member| member.id).collect();
            let mut search = UndoneSearch::new(survey.revision(), members);
            search.raft_index = survey.meta.consistent_index;
            undone = lookup.run(search, Some(interrupt))?;
        }
        self.restore(context, planned, point, undone, interrupt)
    }

    /// Runs the restore or its dry run, and prints the result.
    pub(crate) fn restore(
        &self,
        context: &CommandContext,
        planned: PlannedCluster,
        point: CheckedPoint,
        undone: UndoneSummary,
        interrupt: &Interrupt,
    ) -> Result<(), Failure> {
        let (request, destination) = (&planned.request, &planned.request.destination);
        let restored = if self.dry_run {
            let needed = destination.bytes(&request.cluster, point.snapshot.db().size());
            Room::require(destination.path(), needed)?;
            point.dry_run(request)?
        } else {
            stderr_text!("{}", undone.to_text());
            destination.named_dirs().into_iter().for_each(note_local_locks);
            let (survey, progress) = (point.snapshot.survey().clone(), ByteProgress::of_restore());
            let restored = point.restore(request, progress, &|| interrupt.is_requested())?;
            print_notes(&survey, request.bump, restored.report.database_bytes);
            print_owner_note(destination, &restored.report);
            restored
        };
        let next_step = next_step::describe(&planned);
        RestoreSummary::new(planned, restored, undone, self.dry_run).print(context)?;
        // `snapshot restore` replaces etcdutl in procedures that have their own next step.
        match (self.has_etcdutl_defaults, self.dry_run) {
            (true, _) => {}
            (false, true) => print_step_after_dry_run(),
            (false, false) => info_line!("next: {next_step}"),
        }
        Ok(())
    }

    /// The value of `--bump-revision`, if it was given. etcdutl's default is 0.
    pub(crate) fn given_bump(&self) -> Option<u64> {
        self.bump_revision.map(RequestedBump::amount).or(self.has_etcdutl_defaults.then_some(0))
    }

    /// Checks `bump` against the clock, `floor` and the old data next to the destination. Returns
    /// the bump to use, and the request that gives the same result on every host, if it is another.
    pub(crate) fn settle_bump(
        &self,
        floor: Option<RevisionFloor>,
        pinned: Option<PinnedPoint>,
        revision: Revision,
        bump: u64,
    ) -> Result<(u64, Option<PinnedPoint>), Failure> {
        if self.has_etcdutl_defaults && bump == 0 {
            return Ok((bump, pinned));
        }
        let requested = self.bump_revision.unwrap_or_default();
        let floor = floor.max(find_old_data_floor(self.destination(DEFAULT_NAME).path()));
        let bump = choose_bump(requested, floor, revision, bump)?;
        let automatic = PinnedPoint { drift: Drift::AutomaticBump, at: None, bump };
        let pinned = pinned.or((requested == RequestedBump::Auto).then_some(automatic));
        Ok((bump, pinned.map(|pinned| PinnedPoint { bump, ..pinned })))
    }

    fn choose_token(&self) -> String {
        match (&self.initial_cluster_token, &self.all_members) {
            (Some(token), _) => token.clone(),
            (None, None) => "etcd-cluster".to_owned(),
            // etcd takes two clusters with the same URLs and token for one.
            (None, Some(_)) => format!("lifeboat-{}", durable::random_id(16)),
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

impl RestoreSummary {
    fn new(
        planned: PlannedCluster,
        restored: Restored,
        undone: UndoneSummary,
        dry_run: bool,
    ) -> Self {
        let cluster = &restored.cluster;
        let members = restored.report.data_dirs.into_iter().map(|(name, data_dir)| {
            let member = cluster.members().iter().find(|member| member.name == name);
            let id = member.map(|member| member.id.to_string()).unwrap_or_default();
            RestoredMemberJson { name, id, data_dir: data_dir.display().to_string() }
        });
        let mut members: Vec<_> = members.collect();
        members.sort_by(|first, second| first.name.cmp(&second.name));
        Self {
            revision: restored.revision,
            restored_revision: restored.revision,
            target_version: restored.target.to_string(),
            cluster_id: cluster.id().to_string(),
            token: planned.token,
            dry_run,
            undone,
            members,
        }
    }

    fn print(&self, context: &CommandContext) -> Result<(), Failure> {
        match (context.invoked_as, context.format) {
            // etcdctl and etcdutl print nothing but logs.
            (InvokedAs::EtcdTool, _) if !self.dry_run => info_line!("{}", self.render().trim_end()),
            (_, Format::Json) => output::print_result(&output::to_compatible_json_line(self))?,
            _ => output::print_result(&self.render())?,
        }
        Ok(())
    }

    fn render(&self) -> String {
        let verb = if self.dry_run { "would restore" } else { "restored" };
        let mut text = format!(
            "{verb} revision {} for etcd {}, cluster {}, token {}\n",
            self.revision, self.target_version, self.cluster_id, self.token
        );
        for member in &self.members {
            text += &format!("{}, {}, {}\n", member.name, member.id, member.data_dir);
        }
        if self.dry_run {
            text += &self.undone.to_text();
        }
        text
    }
}
