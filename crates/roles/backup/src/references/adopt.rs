//! `backup adopt-tier`: lets a restored cluster delete the objects that it has borrowed from a lost one.

use crate::call::Call;
use crate::error::{BackupError, failed};
use crate::node::Node;
use anabranch_cluster::Adoption;
use anabranch_runtime::Env;
use anabranch_types::ClusterId;
use futures::future::LocalBoxFuture;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the ids of the adopted clusters, including those of earlier runs.
///
/// # Errors
/// [`BackupError`], also if a running cluster uses their objects.
pub fn adopt_tier<'a>(
    node: &'a dyn Node,
    env: &'a Env,
    report: &'a dyn Fn(&str),
) -> LocalBoxFuture<'a, Result<Vec<String>, BackupError>> {
    Box::pin(async move {
        loop {
            let states = match node.query::<Vec<(u128, Adoption)>>(Call::AdoptTier, &[]).await {
                Err(BackupError::UnknownCall(_)) => return Ok(Vec::new()),
                reply => reply?.0,
            };
            let first = |wanted| states.iter().find(|(_, state)| *state == wanted).map(|(id, _)| ClusterId(*id));
            if let Some(cluster) = first(Adoption::InUse) {
                return failed(format!(
                    "cluster {cluster}, or another one that was restored from it, is running and uses its objects: \
                     stop that cluster if this one replaces it, and run the command again"
                ));
            }
            let Some(cluster) = first(Adoption::Pending) else {
                return Ok(states.iter().map(|(id, _)| ClusterId(*id).to_string()).collect());
            };
            report(&format!("waiting to see whether a running cluster uses the objects of cluster {cluster}"));
            env.sleep(POLL_INTERVAL).await;
        }
    })
}
