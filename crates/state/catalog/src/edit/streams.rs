//! Adds, replaces and removes a stream together with its dependent rows.

use super::Edit;
use crate::check::check_tiling;
use crate::rows::RowKey;
use crate::stream::encryption::EncryptionSetting;
use crate::stream::shard::Shard;
use crate::stream::{Stream, StreamMap, StreamStatus};
use crate::tier::Tiering;
use anabranch_types::StreamUid;
use std::sync::Arc;

impl Edit<'_> {
    pub fn add_stream(&mut self, stream: Stream, shards: Vec<Shard>) {
        self.put(RowKey::Stream(stream.uid), &stream);
        for shard in &shards {
            self.put(RowKey::Shard(stream.uid, shard.id), shard);
        }
        let stream = StreamMap::new(stream, shards);
        self.catalog.shard_counts.add(&stream);
        self.map().streams.put(Arc::new(stream));
    }

    /// Adds a stream of a backup under the given uid. Raises the counters above its ids, and forgets the deleted
    /// streams that had its uid or its name.
    pub fn add_restored_stream(&mut self, restored: StreamMap) {
        let Stream { uid, account, name, version, .. } = restored.stream.clone();
        let counters = &mut self.catalog.counters;
        counters.map_version = counters.map_version.max(version);
        counters.next_stream = counters.next_stream.max(StreamUid(uid.0 + 1));
        self.remove_floor(account, name);
        if self.catalog.map.deleted.contains_key(&uid) {
            Arc::make_mut(&mut self.map().deleted).remove(&uid);
            self.delete(RowKey::DeletedStream(uid));
        }
        self.add_stream(restored.stream.clone(), restored.shards().to_vec());
        let added = Arc::clone(self.catalog.map.stream(uid).expect("added above"));
        // An image may be invalid, and is checked only after a trial of this change. It must reach no assertion.
        self.write_stream(&added, restored);
    }

    /// Changes a stream's status. Writes one row, regardless of the number of shards.
    pub fn set_status(&mut self, current: &StreamMap, status: StreamStatus) {
        debug_assert_ne!(current.stream.status, StreamStatus::Deleting, "a deletion is final");
        let stream = Stream { status, version: self.next_version(), ..current.stream.clone() };
        self.put(RowKey::Stream(stream.uid), &stream);
        self.map().streams.put(Arc::new(current.with_stream(stream)));
    }

    /// Replaces `before` with `after`. Writes the stream's row and every dependent row that differs.
    pub fn replace_stream(&mut self, before: &StreamMap, after: StreamMap) {
        debug_assert_eq!(
            self.catalog.map.stream(after.stream.uid).map(|current| current.stream.version),
            Some(before.stream.version),
            "only the current version of a stream is replaced"
        );
        debug_assert_stream_change(before, &after);
        debug_assert_shard_change(before, &after);
        self.write_stream(before, after);
    }

    fn write_stream(&mut self, before: &StreamMap, after: StreamMap) {
        let version = self.next_version();
        let after = after.with_stream(Stream { version, ..after.stream.clone() });
        let uid = after.stream.uid;
        self.put(RowKey::Stream(uid), &after.stream);
        self.replace_shards(before, &after);

        if let Some(history) = after.history().filter(|history| before.history() != Some(*history)) {
            self.put(RowKey::ReshardHistory(uid), history);
        }
        match after.round() {
            Some(round) if before.round() != Some(round) => self.put(RowKey::Round(uid), &**round),
            None if before.round().is_some() => self.delete(RowKey::Round(uid)),
            Some(_) | None => {}
        }

        self.replace_consumers(before, &after);
        self.replace_attachments(before, &after);
        self.replace_encryption(before, &after);

        if let Some(tagging) = after.tagging().filter(|tagging| before.tagging() != Some(*tagging)) {
            self.put(RowKey::Tagging(uid), tagging);
        }
        if let Some(capacity) = after.capacity().filter(|capacity| before.capacity() != Some(*capacity)) {
            self.put(RowKey::Capacity(uid), capacity);
        }
        if let Some(monitoring) = after.monitoring().filter(|monitoring| before.monitoring() != Some(*monitoring)) {
            self.put(RowKey::Monitoring(uid), monitoring);
        }
        self.replace_policies(before, &after);

        self.catalog.shard_counts.remove(before);
        self.catalog.shard_counts.add(&after);
        self.map().streams.put(Arc::new(after));
    }

    fn replace_consumers(&mut self, before: &StreamMap, after: &StreamMap) {
        let uid = after.stream.uid;
        for gone in before.consumers().filter(|consumer| after.consumer(&consumer.name).is_none()) {
            self.delete(RowKey::Consumer(uid, gone.name.clone()));
        }
        for consumer in after.consumers().filter(|consumer| before.consumer(&consumer.name) != Some(*consumer)) {
            self.put(RowKey::Consumer(uid, consumer.name.clone()), consumer);
        }
        let calls = &after.consumer_rows().calls;
        if *calls != before.consumer_rows().calls {
            self.put(RowKey::ConsumerCalls(uid), calls);
        }
    }

    fn replace_attachments(&mut self, before: &StreamMap, after: &StreamMap) {
        let uid = after.stream.uid;
        for gone in before.all_attachments().filter(|row| after.attachment(row.id).is_none()) {
            self.delete(RowKey::Attachment(uid, gone.id));
        }
        for row in after.all_attachments().filter(|row| before.attachment(row.id) != Some(*row)) {
            self.put(RowKey::Attachment(uid, row.id), &**row);
        }
    }

    fn replace_policies(&mut self, before: &StreamMap, after: &StreamMap) {
        let uid = after.stream.uid;
        let old = before.policy_rows();
        let new = after.policy_rows();
        for consumer in old.keys().filter(|consumer| !new.contains_key(*consumer)) {
            self.delete(RowKey::Policy(uid, *consumer));
        }
        for (consumer, row) in new.iter().filter(|(consumer, row)| old.get(*consumer) != Some(*row)) {
            self.put(RowKey::Policy(uid, *consumer), row);
        }
    }

    /// Data keys are only ever appended.
    fn replace_encryption(&mut self, before: &StreamMap, after: &StreamMap) {
        let uid = after.stream.uid;
        let setting = &after.encryption().setting;
        if *setting != before.encryption().setting {
            self.put(RowKey::Encryption(uid), setting);
        }
        for key in after.data_keys().skip(before.data_keys().count()) {
            self.put(RowKey::DataKey(uid, key.id), key);
        }
    }

    fn replace_shards(&mut self, before: &StreamMap, after: &StreamMap) {
        if after.shares_shards_of(before) {
            return;
        }
        let uid = after.stream.uid;
        for gone in before.shards().iter().filter(|shard| after.shard(shard.id).is_none()) {
            self.delete(RowKey::Shard(uid, gone.id));
        }
        for shard in after.shards().iter().filter(|shard| before.shard(shard.id) != Some(*shard)) {
            self.put(RowKey::Shard(uid, shard.id), shard);
        }
    }

    /// Removes a stream and all of its dependent rows.
    pub fn remove_stream(&mut self, gone: &StreamMap) {
        debug_assert_eq!(gone.stream.status, StreamStatus::Deleting, "D8: a stream is removed only by its deletion");
        let uid = gone.stream.uid;
        self.delete(RowKey::Stream(uid));
        if gone.stream.tiering != Tiering::Never {
            self.abandon_tier_folders(uid, None);
        }

        for shard in gone.shards() {
            self.delete(RowKey::Shard(uid, shard.id));
        }
        if gone.history().is_some() {
            self.delete(RowKey::ReshardHistory(uid));
        }
        if gone.round().is_some() {
            self.delete(RowKey::Round(uid));
        }

        for consumer in gone.consumers() {
            self.delete(RowKey::Consumer(uid, consumer.name.clone()));
        }
        for attachment in gone.all_attachments() {
            self.delete(RowKey::Attachment(uid, attachment.id));
        }
        if !gone.consumer_rows().calls.recent.is_empty() {
            self.delete(RowKey::ConsumerCalls(uid));
        }

        if gone.tagging().is_some() {
            self.delete(RowKey::Tagging(uid));
        }
        if gone.capacity().is_some() {
            self.delete(RowKey::Capacity(uid));
        }
        if gone.monitoring().is_some() {
            self.delete(RowKey::Monitoring(uid));
        }
        for consumer in gone.policy_rows().keys() {
            self.delete(RowKey::Policy(uid, *consumer));
        }

        if gone.encryption().setting != EncryptionSetting::default() {
            self.delete(RowKey::Encryption(uid));
        }
        for key in gone.data_keys() {
            self.delete(RowKey::DataKey(uid, key.id));
        }

        self.catalog.shard_counts.remove(gone);
        self.map().streams.remove(uid);
    }
}

/// The rules between two versions of a stream. [`crate::Catalog::check`] sees only one version.
fn debug_assert_stream_change(before: &StreamMap, after: &StreamMap) {
    let old = &before.stream;
    let new = &after.stream;
    debug_assert!(old.status != StreamStatus::Deleting || new.status == old.status, "a deletion is final");
    debug_assert!(new.next_shard >= old.next_shard, "shard ids are never reused");
    debug_assert!(new.retention_changes.last >= old.retention_changes.last, "I11: retention changes keep their order");
    debug_assert!(after.encryption().keys.len() >= before.encryption().keys.len(), "I2: a stream keeps its data keys");

    let keeps_cut = |shard: &Shard| new.kept_from(shard.id) >= old.kept_from(shard.id);
    debug_assert!(new.cuts == old.cuts || after.shards().iter().all(keeps_cut), "trimmed records never return");
}

/// The rules between two versions of a stream's shards. It walks them only if the command has rebuilt them.
fn debug_assert_shard_change(before: &StreamMap, after: &StreamMap) {
    if !cfg!(debug_assertions) || after.shares_shards_of(before) {
        return;
    }

    debug_assert_eq!(check_tiling(after), Ok(()));
    for old in before.shards() {
        let Some(new) = after.shard(old.id) else {
            debug_assert!(!old.is_open(), "I1: only a closed shard is removed: {old:?}");
            continue;
        };
        debug_assert_eq!(new.epoch(), old.epoch(), "I2: a shard keeps its sequence numbers");
        debug_assert_eq!(new.range, old.range, "I4: a shard keeps its hash keys");
        debug_assert!(old.is_open() || new.closed == old.closed, "I4: the end of a shard is final: {new:?}");
    }
}
