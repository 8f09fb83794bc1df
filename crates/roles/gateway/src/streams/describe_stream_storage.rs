//! DescribeStreamStorage.

use crate::gateway::Gateway;
use crate::resolve;
use anabranch_api::{ApiError, DescribeStreamStorage, RequestContext, StreamStorage};
use anabranch_catalog::STORAGE_LIMITS_LEVEL;
use anabranch_cluster::{StreamSize, measure_stream};

pub(crate) async fn describe_stream_storage(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeStreamStorage,
) -> Result<StreamStorage, ApiError> {
    let map = resolve::stream(gateway, context, &request.stream).await?;
    let view = gateway.view.load();
    let stored_bytes = if view.feature_level >= STORAGE_LIMITS_LEVEL {
        let size = measure_stream(&gateway.router, &view.map, &map, &StreamSize::default()).await;
        size.silent.is_empty().then(|| size.bytes())
    } else {
        None
    };
    Ok(StreamStorage {
        stored_bytes,
        cap: map.stream.cap,
        cap_bytes: gateway.cap_of(&map),
        is_protected: map.stream.is_protected,
        tier: crate::tier::describe(gateway, &map).await,
    })
}
