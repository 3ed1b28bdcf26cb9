//! Alarms of a point whose last sample is older than its last revision.

use super::*;
use etcd_schema::{AlarmMember, AlarmType};
use history::ClusterState;

#[tokio::test]
async fn an_alarm_ends_with_the_first_put_after_it_was_seen() {
    let archive = Archive::new("3.6.14").await;
    let has_put = |revision| archive.watch[&revision].changes.iter().any(|it| !it.is_delete);
    let deletion = (362..600).find(|at| !has_put(*at) && has_put(at + 1)).unwrap();
    archive.store(360, deletion - 1).await;
    let mut draft = BlockDraft::after(&BlockIndex {
        timeline: archive.timeline,
        after: Revision(deletion - 1),
        times: Vec::new(),
        until: time_of(deletion - 1),
        caught_up: time_of(deletion - 1),
        fingerprint: 0,
        auth: AuthState::default(),
    });
    draft.content.cluster_states.push(ClusterState {
        revision: deletion - 1,
        alarms: vec![AlarmMember { member_id: 1, alarm: AlarmType::NoSpace.into() }],
        ..ClusterState::default()
    });
    draft.push(archive.watch[&deletion].clone(), time_of(deletion));
    let HistoryAccess { repository, cluster, .. } = &archive.access;
    let block = draft.seal(&archive.access.cluster, &archive.target.encoding).unwrap();
    repository.write_segment(cluster, &[block]).await.unwrap();
    let count_alarms = async |revision: i64| {
        archive.restore(&format!("revision:{revision}")).await.unwrap().survey().alarms.len()
    };
    assert_eq!(count_alarms(deletion).await, 1, "etcd accepts deletions under NOSPACE");

    // The alarm is now in the base, and no sample follows it.
    archive.store(deletion, deletion).await;
    assert_eq!(archive.make_base().await, Some(deletion));
    archive.store(deletion, deletion + 1).await;
    assert_eq!((count_alarms(deletion).await, count_alarms(deletion + 1).await), (1, 0));
    let first_base = repository::BackupId::new(360, time_of(360));
    let from_sample = archive.restore(&format!("{first_base}@{}", deletion + 1)).await.unwrap();
    assert_eq!(from_sample.survey().alarms, []);
}
