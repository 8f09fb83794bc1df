//! Configures the tier and a stream's use of it, and tracks the deletion of folders.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::commands::restore::{RestoreError, invalid};
use crate::edit::Edit;
use crate::recent::with_recent_call;
use crate::recorded::Recorded;
use crate::stream::Stream;
use crate::tier::{TierFolder, TierSettings, Tiering};
use anabranch_types::limits::{LOCAL_RETENTION_MIN, RETENTION_MAX};
use anabranch_types::{ClusterId, NodeId, RequestId, StreamUid, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

command! {
    /// Proposed by a node that has found or written the marker in its configured location. Idempotent.
    pub struct SetTier -> Result<Recorded, TierError> {
        /// The marker that the node has seen in the catalog. Of two nodes that write one each, only the first succeeds.
        pub replaces: Option<u128>,
        /// The other members keep their grace periods.
        pub settings: TierSettings,
    }
}

command! {
    /// Proposed for UpdateLocalRetention. Each group's leader copies the setting when it sees it.
    #[derive(Copy)]
    pub struct SetLocalRetention -> Result<Recorded, TierError> {
        pub uid: StreamUid,
        /// `None` stops the stream's tiering.
        pub local_retention: Option<Duration>,
        /// The client's request id, for deduplication (I12).
        pub request: RequestId,
    }
}

command! {
    /// Starts the grace period of the folders that have no date, and forgets those that are empty. Idempotent.
    pub struct SweepTier -> Result<Recorded, TierError> {
        pub now: Timestamp,
        pub emptied: Vec<TierFolder>,
    }
}

command! {
    /// Lets a stream that is being restored read the folders of earlier streams, and cancels their deletion. Idempotent.
    pub struct BorrowTier -> Result<Recorded, RestoreError> {
        pub uid: StreamUid,
        pub sources: BTreeSet<(ClusterId, StreamUid)>,
    }
}

command! {
    /// Proposed by a node whose configuration has no tier. The last storage node to leave turns the tier off. Idempotent.
    pub struct LeaveTier -> Result<Recorded, TierError> {
        pub node: NodeId,
    }
}

command! {
    /// Proposed by a restored node that has found objects of these streams. No new stream gets one of the uids. Idempotent.
    pub struct NoteTierFolders -> Result<Recorded, TierError> {
        pub streams: BTreeSet<StreamUid>,
    }
}

command_errors! {
    TierError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        /// The cluster has another store, and it is in use or has just been set.
        #[error("the cluster's tier is at {location}")]
        5 => OtherTier {
            location: String,
        },
        /// No node has reached a configured tier.
        #[error("the cluster has no tier: configure one on every storage node, and check `anabranch health`")]
        6 => NoTier {
            uid: StreamUid,
        },
        /// The local retention is out of range.
        #[error("the local retention must be between {min:?} and {max:?}")]
        7 => Bounds {
            min: Duration,
            max: Duration,
        },
    }
}

fn check_bounds(local_retention: Option<Duration>) -> Result<(), TierError> {
    let is_valid = local_retention.is_none_or(|local| (LOCAL_RETENTION_MIN..=RETENTION_MAX).contains(&local));
    if is_valid { Ok(()) } else { Err(TierError::Bounds { min: LOCAL_RETENTION_MIN, max: RETENTION_MAX }) }
}

impl Gated for SetTier {
    fn change(mut self, edit: &mut Edit<'_>) -> Result<Recorded, TierError> {
        check_bounds(self.settings.local_retention)?;
        let map = &edit.catalog().map;
        if let Some(known) = map.tier().filter(|known| known.marker != self.settings.marker)
            && (self.replaces != Some(known.marker) || map.is_tier_used())
        {
            return Err(TierError::OtherTier { location: known.location.clone() });
        }
        let known = map.tier().into_iter().flat_map(|known| &known.graces);
        for (node, grace) in known.filter(|(node, _)| map.node(**node).is_some()) {
            self.settings.graces.entry(*node).or_insert(*grace);
        }
        if map.tier() != Some(&self.settings) {
            edit.put_tier(self.settings);
        }
        Ok(edit.recorded())
    }
}

impl Gated for LeaveTier {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TierError> {
        if let Some(settings) = edit.catalog().map.tier_without(self.node) {
            edit.put_tier(settings);
        }
        Ok(edit.recorded())
    }
}

impl Gated for NoteTierFolders {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TierError> {
        let Some(settings) = edit.catalog().map.tier().cloned() else { return Ok(edit.recorded()) };
        // A stray folder must not exhaust the uids.
        for uid in self.streams.into_iter().filter(|uid| u32::try_from(uid.0).is_ok()) {
            if uid >= edit.catalog().counters.next_stream {
                edit.reserve_stream_uid(uid);
                edit.put_tier(settings.clone());
            } else if let Some(map) = edit.catalog().map.stream(uid).cloned()
                && map.stream.tiering == Tiering::Never
            {
                edit.replace_stream(&map, map.with_stream(Stream { tiering: Tiering::Stopped, ..map.stream.clone() }));
            }
        }
        Ok(edit.recorded())
    }
}

impl Gated for SetLocalRetention {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TierError> {
        let map = find_stream(edit.catalog(), self.uid)?;
        if map.stream.setting_calls.contains(&self.request) {
            return Ok(edit.recorded());
        }
        check_stream_serving(&map.stream)?;
        check_bounds(self.local_retention)?;
        let mut stream = map.stream.clone();
        stream.tiering = match self.local_retention {
            Some(_) if edit.catalog().map.active_tier().is_none() => return Err(TierError::NoTier { uid: self.uid }),
            Some(local_retention) => Tiering::After { local_retention },
            None if stream.tiering == Tiering::Never => Tiering::Never,
            None => Tiering::Stopped,
        };
        stream.setting_calls = with_recent_call(&stream.setting_calls, self.request);
        edit.replace_stream(&map, map.with_stream(stream));
        Ok(edit.recorded())
    }
}

impl Gated for SweepTier {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TierError> {
        for folder in self.emptied {
            edit.remove_tier_garbage(folder);
        }
        let garbage = edit.catalog().map.tier_garbage().iter();
        let undated: Vec<TierFolder> =
            garbage.filter(|(_, since)| since.is_none()).map(|(folder, _)| *folder).collect();
        for folder in undated {
            edit.put_tier_garbage(folder, Some(self.now));
        }
        Ok(edit.recorded())
    }
}

impl Gated for BorrowTier {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let catalog = edit.catalog();
        let map = catalog.map.reserved_streams().find(|map| map.stream.uid == self.uid).cloned();
        let map = map.ok_or_else(|| invalid(format!("stream {} is not being restored", self.uid)))?;
        if catalog.map.tier().is_none() {
            return Err(invalid("the cluster has no tier"));
        }

        let folder = |(cluster, stream)| TierFolder {
            cluster: Some(cluster).filter(|id| !catalog.is_of(*id)),
            stream,
            shard: None,
        };
        let folders: BTreeSet<TierFolder> = self.sources.into_iter().map(folder).collect();

        // Two streams must not share a folder, because each would delete the objects of the other.
        let is_used = |folder: &&TierFolder| {
            let mut others = catalog.map.tier_sources.iter().filter(|(uid, _)| **uid != self.uid);
            (folder.cluster.is_none() && catalog.map.stream(folder.stream).is_some())
                || others.any(|(_, theirs)| theirs.contains(*folder))
        };
        if let Some(folder) = folders.iter().find(is_used) {
            return Err(invalid(format!("another stream uses the objects of stream {} in the tier", folder.stream)));
        }

        let is_needed = |folder: &TierFolder| {
            folders.contains(&TierFolder { shard: None, ..*folder })
                && folder.shard.is_none_or(|shard| map.shard(shard).is_some())
        };
        let needed: Vec<TierFolder> = catalog.map.tier_garbage().keys().copied().filter(is_needed).collect();
        needed.into_iter().for_each(|folder| edit.remove_tier_garbage(folder));
        edit.put_tier_sources(self.uid, folders);

        if map.stream.tiering == Tiering::Never {
            edit.replace_stream(&map, map.with_stream(Stream { tiering: Tiering::Stopped, ..map.stream.clone() }));
        }
        Ok(edit.recorded())
    }
}
