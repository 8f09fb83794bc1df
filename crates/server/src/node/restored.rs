//! Holds a node whose directory is marked as restored, until a recovery has included it.

use super::error::StartError;
use super::roles::Roles;
use anabranch_backup::RestoredMark;
use anabranch_cluster::{GroupReport, Hold};
use anabranch_operations::Health;
use anabranch_runtime::OnFailure;
use std::path::PathBuf;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn release_when_recovered(mark: RestoredMark, dir: PathBuf, roles: &Roles, health: &Health) {
    let Roles { view, storage, net, env, .. } = roles.clone();
    let health = health.clone();
    health.unready("restored", Hold::REASON);
    tracing::warn!("{}", Hold::REASON);

    roles.env.tasks.spawn_until_stopped("restored", OnFailure::ShutDown, async move {
        let view = view.wait(|view| view.map.has_recovered(mark.0)).await;
        // An election among the older images would make one of their logs the latest.
        let is_old = |own: &GroupReport| {
            let is_replaced = view.map.recovery(own.group).is_some_and(|recovery| own.replica < recovery.replica);
            is_replaced && storage.hosted(own.group).is_some()
        };
        while storage.reports().iter().any(is_old) {
            env.sleep(POLL_INTERVAL).await;
        }

        tokio::task::spawn_blocking(move || RestoredMark::remove(&dir)).await?.map_err(StartError::Mark)?;
        net.options.hold.set(false);
        health.ready("restored");
        tracing::info!("the recovery has included this restored node");
        Ok::<_, StartError>(())
    });
}
