//! Resolves an endpoint's host, outside the time limit of a connection.
//!
//! While a name server is silent, glibc needs 5 s for each query. A lease can be shorter than that, so a later connection
//! uses the previous addresses if its own lookup is slow.

use futures::future::{Ready, ok};
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::timeout;
use tower_service::Service;

/// It covers a silent name server for each of the search domains of Kubernetes.
const FIRST_TIME_MAX: Duration = Duration::from_secs(30);
const LATER_TIME_MAX: Duration = Duration::from_millis(300);

/// Clones share the last result.
#[derive(Debug, Clone)]
pub(super) struct Lookup {
    host: Arc<str>,
    last: Arc<Mutex<Option<Addresses>>>,
}

impl Lookup {
    pub fn new(host: &str) -> Self {
        Lookup { host: host.trim_matches(['[', ']']).into(), last: Arc::default() }
    }

    pub async fn addresses(&self) -> Result<Addresses, String> {
        let last = self.last.lock().clone();
        let limit = if last.is_some() { LATER_TIME_MAX } else { FIRST_TIME_MAX };
        // A task, so that a late result serves the next attempt.
        match timeout(limit, tokio::spawn(self.clone().query())).await {
            Ok(result) => result.map_err(|error| error.to_string())?,
            Err(_) => last.ok_or_else(|| format!("no name server has resolved {} in {limit:?}", self.host)),
        }
    }

    async fn query(self) -> Result<Addresses, String> {
        let found = tokio::net::lookup_host((&*self.host, 0)).await.map_err(|error| error.to_string())?;
        Ok(self.last.lock().insert(Addresses(found.collect())).clone())
    }
}

/// The result of a lookup, as a resolver for hyper's connector.
#[derive(Debug, Clone)]
pub(super) struct Addresses(Vec<SocketAddr>);

impl Service<Name> for Addresses {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ok(self.0.clone().into_iter())
    }
}
