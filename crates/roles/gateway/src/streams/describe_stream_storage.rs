//! DescribeStreamStorage.

use crate::gateway::Gateway;
use crate::resolve;
use anabranch_cluster::{StreamSize, measure_stream};
use anabranch_service::{ApiError, DescribeStreamStorage, RequestContext, StreamStorage};

pub(crate) async fn describe_stream_storage(
    gateway: &Gateway,
    context: &RequestContext,
    request: DescribeStreamStorage,
) -> Result<StreamStorage, ApiError> {
    if request.is_consistent {
        gateway.refresh().await?;
    }
    let map = resolve::stream(gateway, context, &request.stream).await?;
    let view = gateway.view.load();
    let size = measure_stream(&gateway.router, &view.map, &map, &StreamSize::default()).await;
    Ok(StreamStorage {
        stored_bytes: size.silent.is_empty().then(|| size.bytes()),
        expiry_delay: size.expiry_delay,
        cap: map.stream.cap,
        cap_bytes: gateway.cap_of(&map),
        is_protected: map.stream.is_protected,
        tier: crate::tier::describe(gateway, &map).await,
    })
}
