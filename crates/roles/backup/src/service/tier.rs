//! Serves the calls about the objects of the tier that a backup refers to.

use super::export::group_of;
use super::{BackupService, CallFailed, rejected};
use crate::references::exported_row;
use anabranch_cluster::{Adoption, BackupCall, NodeError, ShardKey, TierRead, TierSpan, pack, unpack};
use anabranch_shard::TierRow;
use anabranch_types::{Counter, GroupId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::time::Duration;

/// A node that has just started may still be writing the tier's marker.
const TIER_WAIT: Duration = Duration::from_secs(3);
/// How much longer than other calls a leader may take with a slow store.
const STORE_TIME: Duration = Duration::from_secs(18);

impl BackupService {
    pub(super) async fn export_tier(&self, uid: StreamUid, shard: ShardId) -> Result<Bytes, CallFailed> {
        let mut reply = None;
        let mut lent_for = None;
        if let Some(group) = self.find(move |map| group_of(map, uid, shard)).await? {
            let export = |group| async move {
                let exported = self.call_group(group, BackupCall::ExportTier(uid, shard), &[]).await?;
                let lent_for = self.lent_for(group, shard, &exported).await?;
                Ok((exported, lent_for))
            };
            let key = ShardKey { stream: uid, shard };
            let exported = self.view.follow_shard(&self.env, key, group, self.deadline(), export).await;
            // The group may have forgotten an expired shard that this node's view still has.
            let is_absent = matches!(exported, Err(NodeError::NoSuchShard { .. }));
            if !is_absent || group_of(&*self.newest_map().await?, uid, shard).is_some() {
                let exported = exported?;
                reply = Some(exported.0);
                lent_for = exported.1;
            }
        }
        Ok(exported_row(reply, &self.view.load().map, lent_for)?)
    }

    /// How much longer the owner keeps the borrowed objects of an `exported` row, if it has any.
    async fn lent_for(&self, group: GroupId, shard: ShardId, exported: &Bytes) -> Result<Option<Duration>, NodeError> {
        let (_, row) = unpack::<Timestamp>(exported)?;
        if !TierRow::decode(&row).is_ok_and(|row| row.runs().any(|(run, _)| run.source.is_some())) {
            return Ok(None);
        }

        let call = BackupCall::ReadTier(shard, TierRead::Headers { first: 0, count: 0 });
        let reply = match self.call_group(group, call, &row).await {
            // The leader has no tier.
            Err(NodeError::Corrupt { .. }) => return Ok(None),
            reply => reply?,
        };
        let until = unpack::<Timestamp>(&unpack::<Vec<TierSpan>>(&reply)?.1).ok();
        Ok(until.map(|(until, _)| Duration::from_millis(until.millis_since(self.env.clock.wall()))))
    }

    pub(super) async fn check_tier(&self, shard: ShardId, row: &[u8]) -> Result<Bytes, CallFailed> {
        if self.view.wait_within(TIER_WAIT, |view| view.map.active_tier().is_some()).await.is_none() {
            return Ok(pack(&false, &[]));
        }
        Ok(pack(&true, &self.call_any_leader(BackupCall::CheckTier(shard), row).await?))
    }

    pub(super) async fn list_lenders(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        let mut lenders = BTreeSet::new();
        if map.active_tier().is_some() && map.generation() != Counter::GENERATION_MAX {
            lenders.extend(map.borrowed_folders().filter_map(|folder| Some(folder.cluster?.0)));
        }
        Ok(pack(&lenders, &[]))
    }

    pub(super) async fn adopt_tier(&self) -> Result<Bytes, CallFailed> {
        let map = self.newest_map().await?;
        if map.generation() == Counter::GENERATION_MAX {
            return Err(rejected(
                "this cluster has the last recovery generation, as a drill does, so it adopts nothing",
            ));
        }
        if map.active_tier().is_none() {
            return Ok(pack(&Vec::<(u128, Adoption)>::new(), &[]));
        }
        self.call_any_leader(BackupCall::AdoptTier, &[]).await
    }

    /// This node may have no access to the tier.
    pub(super) async fn call_any_leader(&self, call: BackupCall, payload: &[u8]) -> Result<Bytes, CallFailed> {
        let map = self.view.load().map.clone();
        let group = map.data_groups().map(|group| group.id).find(|group| map.is_available(*group));
        let group = group.ok_or_else(|| CallFailed::Unavailable("no data group is available".to_owned()))?;
        let message = pack(&call, payload);
        let called = self.router.call_long_poll(group, self.deadline(), STORE_TIME, move |node, _| {
            let message = message.clone();
            async move { node.backup(group, message).await }
        });
        Ok(called.await?)
    }
}
