//! Carries the age of a stream's records from a backup to its restore
//! (docs/internals/design/retention.md#running-time).

use super::{BackupService, CallFailed, rejected};
use anabranch_catalog::{RESTORE_GAP_LEVEL, StreamMap, UPGRADE_ADVICE};
use anabranch_cluster::{BackupCall, pack, unpack};
use anabranch_types::{GroupId, StreamUid, Timestamp};
use bytes::Bytes;
use futures::future::{Either, join_all, select, try_join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

/// Short, because a backup must not wait for a group that has just lost its majority.
const AGES_TIMEOUT: Duration = Duration::from_secs(2);

type Ages = BTreeMap<StreamUid, Timestamp>;

impl BackupService {
    pub(super) async fn export_ages(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        let groups: BTreeSet<GroupId> = map.streams().flat_map(|stream| groups_of(stream)).collect();
        let queries: Vec<_> =
            groups.into_iter().filter(|group| map.is_available(*group)).map(|group| self.ages_in(group)).collect();
        let replies: BTreeMap<GroupId, Ages> = join_all(queries).await.into_iter().flatten().collect();

        let mut ages = Ages::new();
        for stream in map.streams() {
            let uid = stream.stream.uid;
            // `None` sorts first, so one missing reply leaves the stream out.
            let earliest = groups_of(stream).into_iter().map(|group| replies.get(&group)?.get(&uid).copied()).min();
            ages.extend(earliest.flatten().map(|time| (uid, time)));
        }
        Ok(pack(&(ages, self.view.load().feature_level), &[]))
    }

    async fn ages_in(&self, group: GroupId) -> Option<(GroupId, Ages)> {
        let call = pin!(self.call_group(group, BackupCall::ExportAges, &[]));
        let timeout = pin!(self.env.sleep(AGES_TIMEOUT));
        let Either::Left((Ok(reply), _)) = select(call, timeout).await else { return None };
        Some((group, unpack(&reply).ok()?.0))
    }

    pub(super) async fn pause_expiry(&self, uid: StreamUid, aged_to: Timestamp) -> Result<(), CallFailed> {
        let (stream, _) = self.hidden_stream(uid).await?;
        if self.view.load().feature_level < RESTORE_GAP_LEVEL {
            return Err(rejected(format!("the restore needs feature level {RESTORE_GAP_LEVEL}: {UPGRADE_ADVICE}")));
        }
        self.call_groups(groups_of(&stream), BackupCall::PauseExpiry(uid, aged_to)).await
    }

    pub(super) async fn resume_expiry(&self) -> Result<(), CallFailed> {
        let map = self.newest_map().await?;
        if self.view.load().feature_level < RESTORE_GAP_LEVEL {
            return Ok(());
        }
        let groups: BTreeSet<GroupId> = map.hidden_streams().flat_map(|stream| groups_of(stream)).collect();
        self.call_groups(groups, BackupCall::ResumeExpiry).await
    }

    async fn call_groups(&self, groups: BTreeSet<GroupId>, call: BackupCall) -> Result<(), CallFailed> {
        let calls: Vec<_> = groups.into_iter().map(|group| self.call_group(group, call, &[])).collect();
        try_join_all(calls).await?;
        Ok(())
    }
}

fn groups_of(stream: &StreamMap) -> BTreeSet<GroupId> {
    stream.shards().iter().map(|shard| shard.group).collect()
}
