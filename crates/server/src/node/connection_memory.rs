//! Keeps client connections within the node's memory limit.
//!
//! Ten thousand connections can take more than the default budget, so they have no allowance of their own. They use the
//! memory that the node leaves unused, and yield it as the resident memory nears the limit.

use crate::config::{Environment, NodeConfig};
use anabranch_http::{ConnectionMemory, HttpServer};
use anabranch_runtime::{Env, OnFailure};
use std::sync::Arc;
use std::time::Duration;

/// Between two measurements, the server estimates the memory of new connections.
const INTERVAL: Duration = Duration::from_secs(1);
/// Idle connections keep the budget divided by this, so that they do not pay for a shortage that has another cause.
const IDLE_KEPT_DIVISOR: u64 = 8;
/// The same for connections that are in use.
const USED_KEPT_DIVISOR: u64 = 2;

struct Limits {
    budget_bytes: u64,
    /// The sum of the node's allowances.
    allowed_bytes: u64,
    /// The limit of the node's cgroup.
    enforced_bytes: Option<u64>,
}

impl Limits {
    /// Idle connections yield from three quarters of the limit, and others from seven eighths. The rest is for sockets,
    /// for the page cache and for growth until the next measurement. A call fails only to avoid the kernel's kill.
    fn for_connections(&self, connection_bytes: u64, resident_bytes: u64) -> ConnectionMemory {
        let reaching = |bytes: u64| bytes.saturating_add(connection_bytes).saturating_sub(resident_bytes);
        let all_yield_above = |limit| reaching(limit / 8 * 7).max(self.budget_bytes / USED_KEPT_DIVISOR);
        ConnectionMemory {
            idle_yield_above_bytes: reaching(self.enforced_bytes.unwrap_or(self.allowed_bytes) / 4 * 3),
            idle_kept_bytes: self.budget_bytes / IDLE_KEPT_DIVISOR,
            all_yield_above_bytes: self.enforced_bytes.map_or(u64::MAX, all_yield_above),
        }
    }
}

/// Adapts the limits of `server` until `env` stops.
pub(super) fn start(config: &NodeConfig, server: Arc<HttpServer>, env: &Env) {
    let limits = Limits {
        budget_bytes: config.memory.budget_bytes,
        allowed_bytes: config.memory.total_bytes(config.roles),
        enforced_bytes: Environment::of_process().memory_limit_bytes,
    };
    env.tasks.spawn_until_stopped("connection_memory", OnFailure::ShutDown, follow(limits, server, env.clone()));
}

async fn follow(limits: Limits, server: Arc<HttpServer>, env: Env) {
    loop {
        let connection_bytes = server.connection_bytes();
        let resident_bytes = resident_bytes().unwrap_or(connection_bytes.saturating_add(limits.budget_bytes));
        server.set_connection_memory(limits.for_connections(connection_bytes, resident_bytes));
        env.sleep(INTERVAL).await;
    }
}

/// `None` on other systems than Linux. Source: proc_pid_status(5).
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"))?;
    Some(kib.trim().parse::<u64>().ok()? << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The MiB above which idle connections and all connections yield, with the default budget.
    fn thresholds(limit_mib: Option<u64>, connection_mib: u64, resident_mib: u64) -> (u64, u64) {
        let enforced_bytes = limit_mib.map(|mib| mib << 20);
        let limits = Limits { budget_bytes: 384 << 20, allowed_bytes: 1_024 << 20, enforced_bytes };
        let memory = limits.for_connections(connection_mib << 20, resident_mib << 20);
        assert_eq!(memory.idle_kept_bytes >> 20, 48);
        (memory.idle_yield_above_bytes >> 20, memory.all_yield_above_bytes >> 20)
    }

    #[test]
    fn connections_get_what_the_rest_of_the_node_leaves_unused() {
        assert_eq!(thresholds(Some(1_024), 0, 100), (668, 796));
        assert_eq!(thresholds(Some(1_024), 500, 600), (668, 796));
        assert_eq!(thresholds(Some(1_024), 500, 900), (368, 496));
    }

    #[test]
    fn a_shortage_with_another_cause_fails_no_call_of_a_few_connections() {
        assert_eq!(thresholds(Some(1_024), 20, 1_000), (0, 192));
    }

    #[test]
    fn without_a_limit_only_idle_connections_yield() {
        assert_eq!(thresholds(None, 500, 900), (368, u64::MAX >> 20));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn the_resident_memory_is_known_on_linux() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
    }
}
