//! Deletes the streams that a deployment has declared, so that a restore can replace them.

use super::{BackupService, CallFailed, rejected};
use anabranch_catalog::{BeginDeleteStreamByUid, BeginDeleteUnchangedStream, StreamMap, StreamStatus};
use anabranch_cluster::{ChunkPage, pack, propose, unpack};
use anabranch_types::{Counter, StreamUid};
use bytes::Bytes;
use std::collections::BTreeSet;

#[derive(PartialEq, Eq)]
enum Records {
    Present,
    /// Expired records leave no trace, so a stream that has outlived its retention period may have had some.
    MayHaveExpired,
    Absent,
}

impl BackupService {
    pub(super) async fn remove_empty_streams(&self, is_check: bool, payload: &Bytes) -> Result<Bytes, CallFailed> {
        let ((uids, names, consumed), _) =
            unpack::<(BTreeSet<StreamUid>, BTreeSet<String>, BTreeSet<StreamUid>)>(payload)?;
        let map = self.newest_map().await?;
        let mut replaced = Vec::new();
        for uid in uids {
            let Some(stream) = map.stream(uid) else { continue };
            self.check_replaceable(stream, &names, consumed.contains(&uid)).await?;
            replaced.push(stream.stream.name.to_string());
            if !is_check {
                self.remove_empty(stream).await?;
            }
        }
        Ok(pack(&replaced, &[]))
    }

    async fn check_replaceable(
        &self,
        map: &StreamMap,
        names: &BTreeSet<String>,
        has_groups: bool,
    ) -> Result<(), CallFailed> {
        let stream = &map.stream;
        let records = self.records_of(map).await?;

        let reason = if stream.status == StreamStatus::Deleting {
            return Ok(());
        } else if stream.account != self.account || !names.contains(stream.name.as_str()) {
            "is not in the backup"
        } else if stream.is_protected || map.all_attachments().next().is_some() {
            "is protected, or has a queue or a channel"
        } else if records == Records::Present {
            "has records"
        } else if has_groups || map.consumer_count() > 0 {
            "has a consumer group or a registered consumer"
        } else if !stream.cuts.is_empty() || stream.next_shard.0 > map.open_count() {
            "has been trimmed or resharded"
        } else if records == Records::MayHaveExpired {
            "is old enough for its records to have expired"
        } else if stream.status == StreamStatus::Active {
            return Ok(());
        } else {
            return Err(changing(map));
        };
        Err(rejected(format!("stream {} {reason}", stream.name)))
    }

    async fn remove_empty(&self, map: &StreamMap) -> Result<(), CallFailed> {
        let uid = map.stream.uid;
        // A put can follow the first check, but not the seal.
        if map.stream.status != StreamStatus::Deleting {
            self.seal(uid, map.shards()).await?;
        }
        if self.records_of(map).await? == Records::Present {
            let name = &map.stream.name;
            return Err(rejected(format!(
                "stream {name} has just received records. It keeps them, but accepts no more. Stop its producers, \
                 and save the records with `anabranch tail {name} --from start`"
            )));
        }

        let newest = self.change_catalog(&BeginDeleteUnchangedStream { uid, version: map.stream.version }).await?;
        if newest.stream(uid).is_some_and(|map| map.stream.status == StreamStatus::Deleting) {
            // The catalog's leader responds to this command once it has finished the deletion.
            let _already_gone = propose(&self.metadata, &BeginDeleteStreamByUid { uid }).await?;
        }
        if self.newest_map().await?.stream(uid).is_some() { Err(changing(map)) } else { Ok(()) }
    }

    async fn records_of(&self, map: &StreamMap) -> Result<Records, CallFailed> {
        let mut records = Records::Absent;
        for shard in map.shards() {
            let reply = self.export_chunks(map.stream.uid, shard.id, Counter::ZERO).await??;
            let (page, chunks) = unpack::<ChunkPage>(&reply)?;
            if !chunks.is_empty() || page.next < page.tip {
                return Ok(Records::Present);
            }
            let is_served = page.tip != Counter::END;
            if is_served && page.visible_from > map.stream.created {
                records = Records::MayHaveExpired;
            }
        }
        Ok(records)
    }
}

fn changing(map: &StreamMap) -> CallFailed {
    CallFailed::Unavailable(format!("stream {} is being changed", map.stream.name))
}
