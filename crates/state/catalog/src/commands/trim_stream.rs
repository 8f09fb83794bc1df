//! Trims a stream, and records each node's progress in erasing the records.

use crate::commands::checks::{Gated, check_stream_serving, find_stream};
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::recorded::Recorded;
use anabranch_types::{MapVersion, NodeId, RecordMark, ShardId, StreamUid};
use std::collections::BTreeMap;

command! {
    /// Proposed for TrimStream. The outcome's version is the trim's number. Repeating it hides no further record.
    pub struct TrimStream -> Result<Recorded, TrimStreamError> {
        pub uid: StreamUid,
        /// The last record to remove from each shard.
        pub cuts: BTreeMap<ShardId, RecordMark>,
    }
}

command_errors! {
    TrimStreamError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        3 => NoStream,
        4 => Status,
        #[error("stream {uid} is protected")]
        5 => Protected {
            uid: StreamUid,
        },
    }
}

impl Gated for TrimStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, TrimStreamError> {
        let map = find_stream(edit.catalog(), self.uid)?;
        check_stream_serving(&map.stream)?;
        if map.stream.is_protected {
            return Err(TrimStreamError::Protected { uid: self.uid });
        }

        let mut stream = map.stream.clone();
        stream.cuts.extend(self.cuts.into_iter().filter(|(shard, cut)| cut.counter >= map.stream.kept_from(*shard)));
        stream.cuts.retain(|shard, _| map.shard(*shard).is_some());
        edit.replace_stream(&map, map.with_stream(stream));

        // Any node may once have had a replica. Even without a cut, it may still hold expired records.
        let nodes: Vec<NodeId> = edit.catalog().map.nodes().map(|node| node.id).collect();
        let version = edit.next_version();
        edit.change_erasure(|erasure| {
            erasure.last_trim = version.0;
            // Each node reports its obstacle again if that remains.
            erasure.nodes.values_mut().for_each(|pending| pending.obstacle = None);
            nodes.into_iter().for_each(|node| erasure.require(node, version.0, version));
        });
        Ok(edit.recorded())
    }
}

command! {
    /// Proposed by a node that has finished a pass over its files, or whose obstacle has changed.
    pub struct ReportErasure -> Result<Recorded, ReportErasureError> {
        pub node: NodeId,
        /// The map version at which the finished pass began.
        pub finished: Option<MapVersion>,
        pub obstacle: Option<String>,
    }
}

command_errors! {
    ReportErasureError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
    }
}

impl Gated for ReportErasure {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, ReportErasureError> {
        edit.change_erasure(|erasure| {
            let Some(pending) = erasure.nodes.get_mut(&self.node) else { return };
            pending.obstacle = self.obstacle;
            match self.finished {
                Some(began) if began >= pending.until => drop(erasure.nodes.remove(&self.node)),
                // Otherwise a replica has arrived since, and may have brought the records back.
                Some(began) if pending.until.0 == erasure.last_trim => pending.from = pending.from.max(began.0 + 1),
                Some(_) | None => {}
            }
        });
        Ok(edit.recorded())
    }
}
