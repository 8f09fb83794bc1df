//! Replaces a connection after the lifetime that its node reports, so that a load balancer chooses a node again.
//!
//! Calls use the old connection until the new one has reached a node that serves. They never wait or fail for it.

use super::Client;
use crate::connection::Target;
use crate::{ClientConfig, Connection};
use anabranch_proto::health::v1::HealthCheckRequest;
use anabranch_proto::health::v1::health_check_response::ServingStatus;
use anabranch_proto::health::v1::health_client::HealthClient;
use std::sync::Arc;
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
            // A failover may have replaced it already.
            if let Some(current) = current.upgrade()
                && let Some(connection) = &mut current.lock().connection
                && Arc::as_ptr(&connection.identity) == identity.as_ptr()
            {
                *connection = new;
            }
            replaced.cancel();
        }));
    }
}

async fn open_if_serving(endpoint: &Target, index: usize, config: &Arc<ClientConfig>) -> Option<Connection> {
    let connection = Connection::open(endpoint, index, config).await.ok()?;
    let mut health = HealthClient::new(connection.clone());
    let response = timeout(config.connect_timeout, health.check(HealthCheckRequest::default())).await.ok()?.ok()?;
    (response.get_ref().status() == ServingStatus::Serving).then_some(connection)
}
