//! The gateway, as each API frontend sees it.

use anabranch_console::{ConsoleBackend, HealthSource};
use anabranch_gateway::AuthorizedGateway;
use anabranch_http::Backend;
use anabranch_service::{IdentityService, Kinesis, MetricService, TableService};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Backends {
    pub kinesis: Backend<dyn Kinesis>,
    pub tables: Backend<dyn TableService>,
    pub metrics: Backend<dyn MetricService>,
    pub identity: Backend<dyn IdentityService>,
    pub console: Backend<dyn ConsoleBackend>,
    /// Set with the admin API, before the gateway exists.
    pub health: Backend<dyn HealthSource>,
}

impl Backends {
    pub fn set(&self, gateway: &Arc<AuthorizedGateway>) {
        self.tables.set(Arc::clone(gateway) as _);
        self.metrics.set(Arc::clone(gateway) as _);
        self.identity.set(Arc::clone(gateway) as _);
        self.console.set(Arc::clone(gateway) as _);
        self.kinesis.set(Arc::clone(gateway) as _);
    }

    pub fn disable(&self, message: &'static str) {
        self.tables.disable(message);
        self.metrics.disable(message);
        self.identity.disable(message);
        self.console.disable(message);
        self.kinesis.disable(message);
    }
}
