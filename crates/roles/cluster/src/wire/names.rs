//! The IP addresses of other nodes' host names, so that slow or absent DNS does not separate the nodes.
//!
//! A resolver waits five seconds for a dead name server, which is longer than an attempt to connect may take. A lookup
//! therefore outlives its attempt, and later attempts use its result. Every attempt still asks DNS, because pods move.

use super::config::PeerOptions;
use anabranch_runtime::{Env, OnFailure};
use anabranch_types::Monotonic;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Far more than the members and seeds of a cluster.
const NAMES_MAX: usize = 1_024;
/// Maximum addresses of one name that are tried.
const RESOLVED_MAX: usize = 16;
/// How long a late result counts as current. It is the usual lifetime of a DNS cache entry in Kubernetes.
const LATE_RESULT_VALID: Duration = Duration::from_secs(30);
/// The probes look every member up again within this time, so an older fault belongs to a name that is out of use.
const FAULT_VALID: Duration = Duration::from_secs(600);
/// `getaddrinfo` reports only in this text that it reached no name server. A name that does not exist is no fault of DNS.
const NO_NAME_SERVER: &str = "Temporary failure";

pub(super) type Resolved = Result<Vec<SocketAddr>, String>;
type Lookup = Shared<BoxFuture<'static, Resolved>>;

/// What this node knows about each advertised `host:port`.
#[derive(Debug, Default)]
pub struct HostNames(Mutex<BTreeMap<String, Name>>);

#[derive(Debug, Default)]
struct Name {
    in_flight: Option<Lookup>,
    /// The last result that was no error.
    resolved: Vec<SocketAddr>,
    resolved_at: Monotonic,
    /// Where the node last completed a greeting.
    greeted: Option<SocketAddr>,
    /// What was wrong with the last lookup, and when.
    fault: Option<(String, Monotonic)>,
}

impl HostNames {
    /// Joins the lookup of `address` that is in flight, or starts one. It continues if the result is dropped.
    pub(super) fn look_up(options: &PeerOptions, env: &Env, address: &str) -> Lookup {
        let resolving = options.network.resolve(address.to_owned()).map(|resolved| match resolved {
            Ok(all) => Ok(all.into_iter().take(RESOLVED_MAX).collect()),
            Err(error) => Err(error.to_string()),
        });
        if address.parse::<SocketAddr>().is_ok() {
            return resolving.boxed().shared();
        }

        let mut names = options.names.0.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            names.pop_first();
        }
        let name = names.entry(address.to_owned()).or_default();
        if let Some(lookup) = &name.in_flight {
            return lookup.clone();
        }

        let table = Arc::downgrade(&options.names);
        let address = address.to_owned();
        let clock = Arc::clone(&env.clock);
        let late_at = clock.monotonic() + options.connect_max;
        let recording = resolving.inspect(move |resolved| {
            if let Some(table) = table.upgrade() {
                table.record(&address, resolved, late_at, clock.monotonic());
            }
        });
        let lookup = name.in_flight.insert(recording.boxed().shared()).clone();
        drop(names);

        env.tasks.spawn_until_stopped("lookup", OnFailure::Log, lookup.clone().map(drop));
        lookup
    }

    fn record(&self, address: &str, resolved: &Resolved, late_at: Monotonic, now: Monotonic) {
        let mut names = self.0.lock();
        let Some(name) = names.get_mut(address) else { return };
        name.in_flight = None;
        if let Ok(resolved) = resolved {
            name.resolved.clone_from(resolved);
            name.resolved_at = now;
        }

        let fault = match resolved {
            Err(error) if now >= late_at || error.contains(NO_NAME_SERVER) => Some(error.clone()),
            Ok(_) if now >= late_at => Some("the lookup was slow".to_owned()),
            _ => None,
        };
        match (&fault, &name.fault) {
            (Some(reason), None) => tracing::warn!(address, reason, "DNS is slow or down: check the name servers"),
            (None, Some(_)) => tracing::info!(address, "DNS responds in time again"),
            _ => {}
        }
        name.fault = fault.map(|reason| (reason, now));
    }

    pub(super) fn record_greeting(&self, address: &str, socket: SocketAddr) {
        if let Some(name) = self.0.lock().get_mut(address) {
            name.greeted = Some(socket);
        }
    }

    /// The result of a recent lookup that came too late for its own attempt.
    pub(super) fn late_result(&self, address: &str, now: Monotonic) -> Vec<SocketAddr> {
        let names = self.0.lock();
        let late = names.get(address).filter(|name| name.fault.is_some() && now < name.resolved_at + LATE_RESULT_VALID);
        late.map(|name| name.resolved.clone()).unwrap_or_default()
    }

    /// Earlier addresses of any age. Another node may listen there by now.
    pub(super) fn remembered(&self, address: &str) -> Vec<SocketAddr> {
        let names = self.0.lock();
        names.get(address).into_iter().flat_map(|name| name.greeted.iter().chain(&name.resolved)).copied().collect()
    }

    /// A name whose last lookup was late or reached no name server, with the reason.
    pub fn fault(&self, now: Monotonic) -> Option<String> {
        self.0.lock().iter().find_map(|(address, name)| {
            let (reason, _) = name.fault.as_ref().filter(|(_, at)| now < *at + FAULT_VALID)?;
            Some(format!("{address}: {reason}"))
        })
    }
}
