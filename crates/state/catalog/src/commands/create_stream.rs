//! Creates a stream with its shards.

use crate::apply::Apply;
use crate::catalog::Catalog;
use crate::check::check_tiling;
use crate::commands::declare::{command, encoded};
use crate::edit::Edit;
use crate::feature_level::DELETED_STREAMS_LEVEL;
use crate::limits::{CREATED_SECONDS_MAX, STREAM_SHARDS_MAX};
use crate::placement::place_stream;
use crate::stream::retention::RetentionChanges;
use crate::stream::shard::{Parents, Shard};
use crate::stream::{Stream, StreamStatus};
use anabranch_types::limits::{RECORD_BYTES_DEFAULT, RETENTION_DEFAULT};
use anabranch_types::{
    AccountId, HashKeyRange, MapVersion, RequestId, ShardId, StreamCap, StreamLimits, StreamName, StreamUid, Timestamp,
};
use std::num::NonZeroU32;

command! {
    /// The stream is `Creating` until its groups have created its shards. `ActivateStream` follows.
    ///
    /// AWS dates a stream two seconds before its shards (source: kinesalite). Here both get `now`: no client compares
    /// them, and a backdated stream would confuse people. The shards' creation second is later only if a deleted stream
    /// of the same name used that second.
    pub struct CreateStream -> Result<StreamCreated, CreateStreamError> {
        pub account: AccountId,
        pub name: StreamName,
        /// How many shards tile the hash key space.
        pub shard_count: NonZeroU32,
        /// The proposer's time.
        pub now: Timestamp,
        /// The account's limit of open shards.
        pub shard_limit: u32,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

encoded! {
    /// The call has created the stream. After a retry, the stream may already be deleted.
    #[derive(Copy)]
    pub struct StreamCreated {
        pub uid: StreamUid,
        /// The first map version with the stream's current state.
        pub version: MapVersion,
    }
}

encoded! {
    #[derive(thiserror::Error)]
    pub enum CreateStreamError {
        /// There is no cluster yet.
        #[error("the cluster is not bootstrapped")]
        1 => NotBootstrapped,
        /// The name is taken, possibly by a stream that is being deleted.
        #[error("the stream exists and is {status:?}")]
        2 => Exists { status: StreamStatus },
        /// The account would have too many shards.
        #[error("{requested} shards requested, but the account already has {current} of {limit}")]
        3 => ShardLimit {
            /// Open shards of the account.
            current: u32,
            limit: u32,
            requested: u32,
        },
        /// One stream would have too many shards.
        #[error("{requested} shards requested, but a new stream has at most {limit}")]
        4 => StreamShardLimit { requested: u32, limit: u32 },
        /// The creation second does not fit a sequence number, so the proposer's clock is centuries off.
        #[error("the creation second {created_s} does not fit a sequence number: check the node's clock")]
        5 => Time { created_s: u64 },
        /// The name may belong to a stream of the backup.
        #[error("a backup is being restored; if that has stopped, {}", crate::RESTORE_REMEDY)]
        6 => Restoring,
        /// The stream could not become active.
        #[error("every data group has lost its majority: see `anabranch health`")]
        7 => NoGroup,
    }
}

impl CreateStream {
    /// Returns the creation second for the new shards.
    fn validate(&self, catalog: &Catalog) -> Result<u64, CreateStreamError> {
        if catalog.cluster().is_none() {
            return Err(CreateStreamError::NotBootstrapped);
        }
        if catalog.map.is_reserved(self.account, &self.name) {
            return Err(CreateStreamError::Restoring);
        }
        if let Some(stream) = catalog.map.stream_named(self.account, &self.name) {
            return Err(CreateStreamError::Exists { status: stream.stream.status });
        }

        let requested = self.shard_count.get();
        if requested > STREAM_SHARDS_MAX {
            return Err(CreateStreamError::StreamShardLimit { requested, limit: STREAM_SHARDS_MAX });
        }
        let current = catalog.open_shard_count(self.account);
        let limit = self.shard_limit;
        if current.saturating_add(requested) > limit {
            return Err(CreateStreamError::ShardLimit { current, limit, requested });
        }

        let used = catalog.floor_s(self.account, &self.name);
        let created_s = used.map_or(0, |floor_s| floor_s.saturating_add(1)).max(self.now.as_secs());
        if created_s > CREATED_SECONDS_MAX {
            return Err(CreateStreamError::Time { created_s });
        }

        if !catalog.map.has_available_data_group() {
            return Err(CreateStreamError::NoGroup);
        }
        Ok(created_s)
    }

    /// The earlier result, if this call has already created the stream. The stream may have been deleted since.
    pub(super) fn previous_outcome(&self, catalog: &Catalog) -> Option<StreamCreated> {
        let uid = catalog.map.created_by(self.account, &self.name, self.request)?;
        let Some(map) = catalog.map.stream(uid) else {
            return Some(StreamCreated { uid, version: catalog.map.version() });
        };
        let is_known = map.stream.status != StreamStatus::Deleting || catalog.feature_level() >= DELETED_STREAMS_LEVEL;
        is_known.then_some(StreamCreated { uid, version: map.stream.version })
    }
}

impl Apply for CreateStream {
    fn apply(self, edit: &mut Edit<'_>) -> Result<StreamCreated, CreateStreamError> {
        if let Some(outcome) = self.previous_outcome(edit.catalog()) {
            return Ok(outcome);
        }
        let created_s = self.validate(edit.catalog())?;

        let groups = place_stream(edit.catalog(), self.shard_count.get(), RETENTION_DEFAULT, StreamLimits::Default);
        let tiles = HashKeyRange::tiles(self.shard_count);
        let shards: Vec<Shard> = (0..)
            .zip(tiles.into_iter().zip(groups))
            .map(|(index, (range, group))| Shard {
                id: ShardId(index),
                range,
                parents: Parents::None,
                group,
                created_s,
                opened: self.now,
                closed: None,
            })
            .collect();

        let uid = edit.take_stream_uid();
        let version = edit.next_version();
        let stream = Stream {
            uid,
            account: self.account,
            name: self.name,
            created: self.now,
            status: StreamStatus::Creating,
            retention: RETENTION_DEFAULT,
            max_record_bytes: RECORD_BYTES_DEFAULT,
            limits: StreamLimits::Default,
            request: self.request,
            next_shard: ShardId(self.shard_count.get()),
            version,
            retention_changes: RetentionChanges::default(),
            setting_calls: Vec::new(),
            cap: StreamCap::Default,
            is_protected: false,
            cuts: Default::default(),
            tiering: edit.catalog().map.tiering_of_new_streams(),
        };
        edit.add_stream(stream, shards);
        debug_assert_eq!(edit.catalog().map.stream(uid).map(|map| check_tiling(map)), Some(Ok(())));
        Ok(StreamCreated { uid, version })
    }
}
