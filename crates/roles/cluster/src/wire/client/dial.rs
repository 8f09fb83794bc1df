//! Opens a connection to a node by trying all its possible IP addresses at once.
//!
//! They come from DNS, from earlier lookups and connections (`names.rs`), and from the source of the node's own
//! connections (`sources.rs`). Each may be wrong, and a wrong address often drops packets instead of rejecting them.
//! The first address that completes the greeting wins.

use super::connection::{Connection, Driver, OpenError, open};
use super::lane::{Lane, NoLink};
use super::route::Detour;
use crate::node_identity::NodeIdentity;
use crate::wire::names::{HostNames, Resolved};
use crate::wire::rejection::RejectedField;
use futures::future::{BoxFuture, FusedFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

type Opened = (Connection, Driver);

/// The concurrent attempts to reach one advertised address.
struct Race<'a> {
    lane: &'a Lane,
    address: &'a str,
    /// The result of the name lookup, or of a recent late one.
    resolved: Option<Resolved>,
    attempts: FuturesUnordered<BoxFuture<'a, (SocketAddr, Result<Opened, OpenError>)>>,
    in_flight: BTreeSet<SocketAddr>,
    failures: BTreeMap<SocketAddr, OpenError>,
}

/// Connects to the lane's node, which advertises `address`, within the connect timeout.
pub(super) async fn dial(lane: &Lane, address: &str, detour: Option<Detour>) -> Result<Opened, NoLink> {
    if let Some(detour) = detour {
        return detour.dial(lane, address).await;
    }
    let mut race = Race {
        lane,
        address,
        resolved: None,
        attempts: FuturesUnordered::new(),
        in_flight: BTreeSet::new(),
        failures: BTreeMap::new(),
    };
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
        let names = &common.options.names;
        let mut lookup = HostNames::look_up(&common.options, &common.env, self.address).fuse();
        let mut changes = sources.changes();
        let mut tried_source = None;

        let late = names.late_result(self.address, common.env.clock.monotonic());
        late.iter().for_each(|to| self.start(*to));
        self.resolved = (!late.is_empty()).then_some(Ok(late));
        // Without a secret there is no greeting, and a join accepts any node. A wrong node could then win.
        let detects_wrong_node = common.identification.secret.is_some() && self.lane.node != NodeIdentity::ANY_NODE;
        if detects_wrong_node {
            names.remembered(self.address).into_iter().for_each(|to| self.start(to));
        }

        loop {
            let source = sources.get(self.address);
            if source != tried_source && detects_wrong_node {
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
                    Ok(opened) => {
                        names.record_greeting(self.address, to);
                        return Some(opened);
                    }
                    Err(error) => {
                        tracing::debug!(node = %self.lane.node, %to, %error, "connection attempt failed");
                        self.in_flight.remove(&to);
                        self.failures.insert(to, error);
                    }
                },
                resolved = &mut lookup => {
                    for to in resolved.iter().flatten() {
                        if !self.failures.contains_key(to) {
                            self.start(*to);
                        }
                    }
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
            None => return format!("no response from DNS within {:?}", common.options.connect_max),
            Some(Err(error)) => return error.clone(),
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
