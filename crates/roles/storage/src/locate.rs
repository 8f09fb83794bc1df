//! Finds the counter at which a LATEST or AT_TIMESTAMP iterator begins.

use crate::hosted_group::HostedGroup;
use crate::read::run_search;
use crate::read::scan_permits;
use anabranch_cluster::{NodeError, ReadStart, ShardKey};
use anabranch_types::Counter;
use std::sync::Arc;

pub(crate) async fn locate(host: &HostedGroup, shard: ShardKey, start: ReadStart) -> Result<Counter, NodeError> {
    let no_such_shard = || NodeError::NoSuchShard { group: host.id() };
    // LATEST must lie after everything acknowledged before this call.
    host.read_barrier().await?;
    let shared = host.current.load();
    let published = shared.published();
    let search = {
        let state = shared.state.read();
        let shard = state.shard(shard.stream, shard.shard).ok_or_else(no_such_shard)?;
        match start {
            ReadStart::Latest => return Ok(state.latest()),
            ReadStart::AtTimestamp(at) => state.time_search(shard.no, at).ok_or_else(no_such_shard)?,
        }
    };
    let busy = || NodeError::Unavailable { reason: "the disk is busy with other reads".to_owned() };
    let permit = scan_permits::next(&host.options.scans).await.ok_or_else(busy)?;
    let store = Arc::clone(&shared.store);
    // Dropped with this future, which signals the detached search to stop.
    let caller = Arc::new(());
    let waiting = Arc::downgrade(&caller);
    let scan = move || {
        let _permit = permit;
        run_search(&*store, search, &waiting)
    };
    let found = host.read_store(&shared, scan).await?;
    // The search may have missed a record that is being applied. Do not skip past it.
    Ok(found.min(published))
}
