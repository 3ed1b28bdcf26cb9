//! Which machine has recorded a timeline.
//!
//! An etcd with only loopback addresses is the same cluster in every clone of its machine. So a
//! capture that continues another address's timeline stores
//! `timelines/<timeline>_<time>_<revision>_<address>.writer`. Every listing shows the note, and
//! earlier releases ignore it.

use super::{
    TimelineId,
    segment_name::{format_time, parse_time},
};
use crate::{
    ClusterName, Repository, RepositoryError,
    layout::history_folder,
    repository::{FORMAT, accept_existing, create_json},
};
use jiff::Timestamp;
use std::net::IpAddr;
use units::Revision;

const NOTE_SUFFIX: &str = ".writer";

/// From here on, a timeline is recorded on another machine. Notes sort in the order of history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriterChange {
    /// The timeline.
    pub timeline: TimelineId,
    /// The last revision that the previous machine has recorded.
    pub after: Revision,
    /// When the note was written.
    pub time: Timestamp,
    /// The address of the new machine.
    pub address: IpAddr,
}

impl WriterChange {
    pub(super) fn parse(path: &str) -> Option<Self> {
        let name = path.strip_suffix(NOTE_SUFFIX)?.rsplit_once('/')?.1;
        let [timeline, time, after, address] = Vec::from_iter(name.split('_'))[..] else {
            return None;
        };
        Some(Self {
            timeline: TimelineId::from_name(timeline)?,
            after: Revision(after.parse().ok()?),
            time: parse_time(time)?,
            address: address.replace('-', ":").parse().ok()?,
        })
    }
}

impl Repository {
    /// Records that another machine continues a timeline.
    pub async fn note_writer(
        &self,
        cluster: &ClusterName,
        WriterChange { timeline, after, time, address }: WriterChange,
    ) -> Result<(), RepositoryError> {
        // Some file systems allow no colon in a name.
        let (time, address) = (format_time(time), address.to_string().replace(':', "-"));
        let name = format!("{timeline}_{time}_{after}_{address}{NOTE_SUFFIX}");
        let path = format!("{}timelines/{name}", history_folder(cluster));
        let note = serde_json::json!({"format": FORMAT});
        Ok(create_json(self.store(), &path, &note).await.or_else(accept_existing)?)
    }
}
