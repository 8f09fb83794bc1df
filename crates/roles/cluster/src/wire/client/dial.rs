//! Opens a connection to a node by trying all its possible IP addresses at once.
//!
//! They come from DNS and from the source of the node's own connections (`sources.rs`). Either may be wrong, and a
//! wrong address often drops packets instead of rejecting them. The first address that completes the greeting wins.

use super::connection::{Connection, Driver, OpenError, open};
use super::lane::{Lane, NoLink};
use super::route::Detour;
use crate::wire::rejection::RejectedField;
use futures::future::{BoxFuture, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

/// Maximum addresses of one name that are tried.
const RESOLVED_MAX: usize = 16;

type Opened = (Connection, Driver);

/// The concurrent attempts to reach one advertised address.
struct Race<'a> {
    lane: &'a Lane,
    address: &'a str,
    /// The result of the name lookup, once there is one.
    resolved: Option<io::Result<Vec<SocketAddr>>>,
    attempts: FuturesUnordered<BoxFuture<'a, (SocketAddr, Result<Opened, OpenError>)>>,
    in_flight: BTreeSet<SocketAddr>,
    failures: BTreeMap<SocketAddr, OpenError>,
}

/// Connects to the lane's node, which advertises `address`, within the connect timeout.
pub(super) async fn dial(lane: &Lane, address: &str, detour: Option<Detour>) -> Result<Opened, NoLink> {
    if let Some(detour) = detour {
        return detour.dial(lane, address).await;
    }
    let (attempts, in_flight, failures) = Default::default();
    let mut race = Race { lane, address, resolved: None, attempts, in_flight, failures };
    match tokio::time::timeout(lane.common.options.connect_max, race.run()).await {
        Ok(Some(opened)) => {
            if lane.common.identification.secret.is_some() {
                lane.common.secret_rejected.lock().insert(lane.node, false);
            }
            Ok(opened)
        }
        Ok(None) | Err(_) => Err(NoLink(format!("{address}: {}", race.report_failure()))),
    }
}

impl Race<'_> {
    /// Returns the first connection, or `None` if every attempt has failed.
    async fn run(&mut self) -> Option<Opened> {
        let common = &self.lane.common;
        let sources = &common.options.sources;
        let mut lookup = common.options.network.resolve(self.address.to_owned()).fuse();
        let mut changes = sources.changes();
        let mut tried_source = None;

        loop {
            let source = sources.get(self.address);
            // Without a secret there is no greeting, so a wrong node could win.
            if source != tried_source && common.identification.secret.is_some() {
                tried_source = source;
                let now = common.env.clock.monotonic();
                if let Some(candidate) = source.and_then(|source| source.candidate(self.address, now)) {
                    self.start(candidate);
                }
            }

            if lookup.is_terminated() && self.attempts.is_empty() {
                return None;
            }
            tokio::select! {
                biased;
                Some((to, result)) = self.attempts.next() => match result {
                    Ok(opened) => return Some(opened),
                    Err(error) => {
                        tracing::debug!(node = %self.lane.node, %to, %error, "connection attempt failed");
                        self.in_flight.remove(&to);
                        self.failures.insert(to, error);
                    }
                },
                resolved = &mut lookup => {
                    resolved.iter().flatten().take(RESOLVED_MAX).for_each(|to| self.start(*to));
                    self.resolved = Some(resolved);
                }
                _ = changes.changed() => {}
            }
        }
    }

    fn start(&mut self, to: SocketAddr) {
        if self.in_flight.insert(to) {
            self.attempts.push(open(self.lane, self.address, to.into()).map(move |result| (to, result)).boxed());
        }
    }

    /// Returns the reason why no attempt succeeded, and logs it if it is a rejection. Only addresses from DNS count,
    /// because a wrong candidate is no fault.
    fn report_failure(&self) -> String {
        let common = &self.lane.common;
        let timed_out = || format!("no connection within {:?}", common.options.connect_max);
        let resolved = match &self.resolved {
            None => return timed_out(),
            Some(Err(error)) => return error.to_string(),
            Some(Ok(resolved)) if resolved.is_empty() => return "the name has no address".to_owned(),
            Some(Ok(resolved)) => resolved,
        };

        let failures = resolved.iter().filter_map(|to| self.failures.get(to));
        let Some(failure) = failures.max_by_key(|failure| matches!(failure, OpenError::Rejected(_))) else {
            return timed_out();
        };

        if let OpenError::Rejected(rejection) = failure {
            if rejection.field == RejectedField::Secret {
                common.secret_rejected.lock().insert(self.lane.node, true);
            }
            // The catalog lists a new node a moment before the node knows its own id.
            if rejection.field != RejectedField::Cluster {
                rejection.log(&self.address);
            }
        }
        failure.to_string()
    }
}
