//! `backup adopt-tier`: lets a restored cluster delete the objects that it has borrowed from a lost one.

use crate::call::Call;
use crate::error::{BackupError, failed};
use crate::node::Node;
use anabranch_cluster::{Adoption, unpack};
use anabranch_runtime::Env;
use anabranch_types::ClusterId;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A finished adoption.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Adopted {
    /// Their ids, including those of earlier runs.
    pub adopted_clusters: Vec<String>,
    /// Their folders in the tier that no stream reads, and that no cluster deletes.
    pub abandoned_folders: Vec<String>,
}

/// Adopts the objects of every cluster from which this one has borrowed.
///
/// # Errors
/// [`BackupError`], also if a running cluster uses their objects, or if this one has a successor.
pub fn adopt_tier<'a>(
    node: &'a dyn Node,
    env: &'a Env,
    report: &'a dyn Fn(&str),
) -> LocalBoxFuture<'a, Result<Adopted, BackupError>> {
    Box::pin(async move {
        loop {
            let (states, payload) = node.query::<Vec<(u128, Adoption)>>(Call::AdoptTier, &[]).await?;
            let first = |wanted| states.iter().find(|(_, state)| *state == wanted).map(|(id, _)| ClusterId(*id));
            let (lines, _) = unpack::<Vec<String>>(&payload).unwrap_or_default();

            if let Some(cluster) = first(Adoption::InUse) {
                if let Some(reason) = lines.first() {
                    return failed(reason.clone());
                }
                return failed(format!(
                    "cluster {cluster}, or another one that was restored from it, is running and uses its objects: \
                     stop that cluster if this one replaces it, and run the command again"
                ));
            }

            let Some(cluster) = first(Adoption::Pending) else {
                let adopted_clusters = states.iter().map(|(id, _)| ClusterId(*id).to_string()).collect();
                return Ok(Adopted { adopted_clusters, abandoned_folders: lines });
            };
            report(&format!("waiting to see whether a running cluster uses the objects of cluster {cluster}"));
            env.sleep(POLL_INTERVAL).await;
        }
    })
}
