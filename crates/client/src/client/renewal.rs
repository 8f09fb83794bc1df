//! Replaces a connection after the lifetime that its node reports, so that a load balancer chooses a node again.
//!
//! Calls use the old connection until the new one has reached a node that serves. They never wait or fail for it.

use super::{Client, Current};
use crate::connection::{Identity, Target};
use crate::{ClientConfig, Connection};
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_check_response::ServingStatus;
use anabranch_proto::health::v1::health_client::HealthClient;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::Response;

const LIFETIME_HEADER: &str = "anabranch-connection-lifetime-ms";
/// The shortest lifetime that a node can be set to.
const LIFETIME_MILLIS_MIN: u64 = 500;

impl Client {
    /// Unwraps a response from `connection`. The first one with a lifetime schedules the connection's replacement.
    pub(crate) fn succeeded<T>(&self, connection: &Connection, response: Response<T>) -> T {
        if let Some(millis) = response.metadata().get(LIFETIME_HEADER).and_then(|it| it.to_str().ok()?.parse().ok()) {
            let lifetime = Duration::from_millis(LIFETIME_MILLIS_MIN.max(millis));
            connection.identity.renewal.call_once(|| self.renew_after(lifetime, connection));
        }
        response.into_inner()
    }

    /// The task keeps neither the client nor the connection alive, and it ends with the connection.
    fn renew_after(&self, lifetime: Duration, old: &Connection) {
        let index = old.identity.index;
        let endpoint = self.endpoints[index].clone();
        let config = Arc::clone(&self.config);
        let current = Arc::downgrade(&self.current);
        let identity = Arc::downgrade(&old.identity);
        let replaced = old.identity.replaced.clone();
        tokio::spawn(replaced.clone().run_until_cancelled_owned(async move {
            let new = loop {
                sleep(lifetime).await;
                if let Some(new) = open_if_serving(&endpoint, index, &config).await {
                    break new;
                }
            };
            if let Some(current) = current.upgrade() {
                current.lock().renew(&identity, new);
            }
            replaced.cancel();
        }));
    }
}

impl Current {
    /// Does nothing if a failover has replaced `old` already.
    fn renew(&mut self, old: &Weak<Identity>, new: Connection) {
        if let Some(connection) = self.connection.as_mut().filter(|it| Arc::as_ptr(&it.identity) == old.as_ptr()) {
            *new.identity.lineage.lock() = Arc::clone(&connection.identity.lineage.lock());
            *connection = new;
        }
    }
}

async fn open_if_serving(endpoint: &Target, index: usize, config: &Arc<ClientConfig>) -> Option<Connection> {
    let connection = Connection::open(endpoint, index, config).await.ok()?;
    let mut health = HealthClient::new(connection.clone());
    let response = timeout(config.connect_timeout, health.check(HealthCheckRequest::default())).await.ok()?.ok()?;
    (response.get_ref().status() == ServingStatus::Serving).then_some(connection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[tokio::test]
    async fn the_failure_of_a_call_on_a_renewed_connection_leaves_its_endpoint_once() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let urls = listeners.each_ref().map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        let client = Client::new(ClientConfig::new(&urls)).unwrap();
        let old = client.connect().await.unwrap();
        let new = Connection::open(&client.endpoints[0], 0, &client.config).await.unwrap();
        client.current.lock().renew(&Arc::downgrade(&old.identity), new);

        for _ in 0..2 {
            client.fail_over(&old);
            assert_eq!(client.connect().await.unwrap().endpoint(), urls[1]);
        }
    }
}
