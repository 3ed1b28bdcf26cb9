//! Who the members of the new cluster are.
//!
//! | flags | members |
//! | --- | --- |
//! | `--initial-cluster` | those that it lists |
//! | `--all-members`, or `--name` | those of the backup, with their URLs; learners stay learners |
//! | none of them, in `restore` | the member of the backup, if it has only one |
//! | otherwise | one called `default`, as etcdutl makes it |

use super::{NewClusterArgs, PlannedCluster};
use crate::report::Failure;
use restore::{check_advertised, find_member, format_members, parse_cluster};

/// `--name` and `--initial-cluster` of etcd and its tools.
pub(super) const DEFAULT_NAME: &str = "default";
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";

/// A member of the cluster that was backed up, by the manifest or by the snapshot itself.
#[derive(Clone, Copy)]
pub(super) struct FormerMember<'a> {
    name: &'a str,
    peer_urls: &'a [String],
    is_learner: bool,
}

impl<'a> From<&'a repository::manifest::Member> for FormerMember<'a> {
    fn from(member: &'a repository::manifest::Member) -> Self {
        Self { name: &member.name, peer_urls: &member.peer_urls, is_learner: member.learner }
    }
}

impl<'a> From<&'a etcd_schema::Member> for FormerMember<'a> {
    fn from(member: &'a etcd_schema::Member) -> Self {
        Self { name: &member.name, peer_urls: &member.peer_urls, is_learner: member.is_learner }
    }
}

impl NewClusterArgs {
    /// Checks what can be checked of the cluster before a file is read. Without `--initial-cluster`, etcd's default stands in
    /// for the members until then.
    pub(crate) fn plan_cluster(&self) -> Result<PlannedCluster, Failure> {
        match &self.initial_cluster {
            Some(_) => self.plan_cluster_after(std::iter::empty::<FormerMember<'_>>()),
            None => self.plan_members(DEFAULT_CLUSTER, DEFAULT_NAME, &[]),
        }
    }

    /// Plans the cluster that takes the place of one with these members.
    pub(super) fn plan_cluster_after<'a>(
        &self,
        former: impl IntoIterator<Item = impl Into<FormerMember<'a>>>,
    ) -> Result<PlannedCluster, Failure> {
        // One without a name was added, and never started.
        let (unstarted, mut former): (Vec<FormerMember<'_>>, Vec<_>) =
            former.into_iter().map(Into::into).partition(|member| member.name.is_empty());
        former.sort_by_key(|member| member.name);
        let listed = format_members(former.iter().map(|member| (member.name, member.peer_urls)));
        let learned = former.iter().filter(|member| member.is_learner);
        let learned: Vec<String> = learned.map(|member| member.name.to_owned()).collect();
        let name = self.name.as_deref().unwrap_or(DEFAULT_NAME);
        let mut planned = match &self.initial_cluster {
            Some(given) => self.plan_members(given, name, &self.learners)?,
            None if self.takes_over(&former) => {
                for member in unstarted {
                    stderr_line!(
                        "warning: the member at {} is omitted, because it had not started and had no name when the backup \
                         was taken; to include it, list all members in --initial-cluster",
                        member.peer_urls.join(",")
                    );
                }
                let name = self.name.as_deref().unwrap_or(former[0].name);
                let learners = [self.learners.as_slice(), &learned].concat();
                let planned = self.plan_members(&listed, name, &learners)?;
                PlannedCluster { has_former_members: true, ..planned }
            }
            None => {
                let mut planned = self.plan_members(DEFAULT_CLUSTER, name, &self.learners)?;
                if !former.is_empty() && listed != DEFAULT_CLUSTER {
                    planned.notes.push(format!(
                        "the new cluster is {DEFAULT_CLUSTER}, which no other machine can join; \
                         the original cluster was {listed}: pass --name or --all-members to \
                         restore its members, or --initial-cluster to define new ones"
                    ));
                }
                planned
            }
        };
        if let Some(urls) = &self.initial_advertise_peer_urls {
            check_advertised(find_member(&planned.cluster, "--name", &planned.name)?, urls)?;
        }
        planned.note_learners(&learned);
        Ok(planned)
    }

    /// Whether the former members are meant, where `--initial-cluster` names none.
    fn takes_over(&self, former: &[FormerMember<'_>]) -> bool {
        match self.name.as_deref() {
            _ if former.is_empty() => false,
            _ if self.all_members.is_some() => true,
            Some(name) if name != DEFAULT_NAME => true,
            // Such a line is complete for etcdutl, and means the same here.
            _ if self.has_etcdutl_defaults || self.initial_advertise_peer_urls.is_some() => false,
            Some(name) => former.iter().any(|member| member.name == name),
            None => former.len() == 1,
        }
    }

    fn plan_members(
        &self,
        initial_cluster: &str,
        name: &str,
        learners: &[String],
    ) -> Result<PlannedCluster, Failure> {
        let token = self.choose_token()?;
        let cluster = parse_cluster(initial_cluster, &token, learners)?;
        if self.all_members.is_none() {
            find_member(&cluster, "--name", name)?;
        }
        let said = self.target_version.as_ref();
        let notes = said.and_then(|said| said.version.note(&said.release)).into_iter().collect();
        Ok(PlannedCluster {
            cluster,
            name: name.to_owned(),
            has_former_members: false,
            lacks_members: false,
            token,
            version: None,
            revision: None,
            hash: None,
            notes,
            pinned: None,
            undone_lookup: None,
            floor: None,
        })
    }
}
