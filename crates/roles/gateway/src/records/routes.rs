//! Shows a frontend the shards and groups of a stream.

use crate::gateway::Gateway;
use crate::resolve;
use anabranch_catalog::{StreamMap, StreamStatus};
use anabranch_service::{RequestContext, Route, Routes, StreamSelector};
use anabranch_types::{HashKey, MapVersion, RecordDistribution, StreamMode, StreamUid};
use std::sync::Arc;

/// The stream's routes, if this node's view shows it as writable.
pub(crate) fn routes(gateway: &Gateway, context: &RequestContext, stream: &StreamSelector) -> Option<Arc<dyn Routes>> {
    let name = resolve::stream_name(context, stream).ok()?;
    let map = gateway.view.load().map.stream_named(context.account, &name).cloned()?;
    match map.stream.status {
        StreamStatus::Active | StreamStatus::Updating => Some(Arc::new(MapRoutes(map))),
        StreamStatus::Creating | StreamStatus::Deleting => None,
    }
}

struct MapRoutes(Arc<StreamMap>);

impl Routes for MapRoutes {
    fn version(&self) -> (StreamUid, MapVersion) {
        (self.0.stream.uid, self.0.stream.version)
    }

    fn route(&self, key: HashKey) -> Route {
        let shard = self.0.route(key);
        Route { group: shard.group, range: shard.range }
    }

    fn distribution(&self) -> Option<RecordDistribution> {
        (self.0.mode() == StreamMode::OnDemand).then(|| self.0.distribution().strategy)
    }
}
