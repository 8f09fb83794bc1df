//! Decides whether the chunks of a put are compressed, and on which thread
//! (docs/internals/design/storage.md#compression).

use super::route::{self, IndexedRecord, Part};
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_runtime::blocking;
use anabranch_types::{RecordId, RequestId};
use std::sync::Arc;

/// The most bytes to compress on an async task, about 1 ms of work. Larger calls go to a blocking thread.
const IN_PLACE_BYTES_MAX: usize = 256 << 10;

/// [`route::split`], on the blocking pool if it has much to compress. `records` are unchanged when it returns.
pub(super) async fn split(
    gateway: &Gateway,
    map: &Arc<StreamMap>,
    records: &mut Vec<IndexedRecord>,
    ids: &[RecordId],
    request_id: RequestId,
    small_item_bytes: usize,
) -> Vec<Part> {
    let issued = gateway.now();
    let plaintext = records.iter().filter(|(_, record)| record.partition_key.is_some());
    if plaintext.map(|(_, record)| record.data.len()).sum::<usize>() > IN_PLACE_BYTES_MAX {
        let lent = Arc::new(std::mem::take(records));
        let work = {
            let map = Arc::clone(map);
            let records = Arc::clone(&lent);
            let ids = ids.to_vec();
            move || route::split(&map, &records, &ids, request_id, issued, small_item_bytes)
        };
        let parts = blocking(work).await;
        *records = Arc::unwrap_or_clone(lent);
        // The blocking pool is gone while the runtime stops.
        if let Ok(parts) = parts {
            return parts;
        }
    }

    route::split(map, records, ids, request_id, issued, small_item_bytes)
}
