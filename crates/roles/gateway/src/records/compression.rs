//! Compresses the chunks of a put before they leave the gateway (docs/internals/adr/0031-compression.md).

use super::route::Part;
use crate::gateway::Gateway;
use anabranch_catalog::COMPRESSION_LEVEL;
use anabranch_cluster::PutRequest;
use anabranch_runtime::blocking;
use std::sync::Arc;

/// The most bytes to compress on an async task, about 1 ms of work. Larger calls go to a blocking thread.
const IN_PLACE_BYTES_MAX: usize = 256 << 10;

pub(super) async fn compress(gateway: &Gateway, parts: &mut [Part]) {
    let items = parts.iter().flat_map(|part| &part.request.items);
    let bytes: usize = items.map(|item| item.records.compressible_bytes()).sum();
    if bytes == 0 || gateway.view.load().feature_level < COMPRESSION_LEVEL {
        return;
    }
    for part in parts {
        if bytes <= IN_PLACE_BYTES_MAX {
            compress_request(&mut part.request);
            continue;
        }
        let mut request = Arc::clone(&part.request);
        let work = move || {
            compress_request(&mut request);
            request
        };
        // The plain request is still valid if the runtime is stopping.
        if let Ok(compressed) = blocking(work).await {
            part.request = compressed;
        }
    }
}

fn compress_request(request: &mut Arc<PutRequest>) {
    Arc::make_mut(request).items.iter_mut().for_each(|item| item.records.compress());
}
