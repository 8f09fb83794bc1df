//! This node's faults and warnings that need no comparison with other nodes.

use anabranch_types::{NodeId, Timestamp};
use std::time::Duration;

/// As for the alert `AnabranchCertificateExpiring`.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// What the node has found about itself.
#[derive(Default)]
pub(super) struct Findings {
    /// Of the certificate between nodes.
    pub certificate_expiry: Option<Timestamp>,
    pub dns_fault: Option<String>,
    /// Records in the tier that no read has needed for a minute, and that are still lost.
    pub tier_loss: Option<String>,
    pub is_withdrawn: bool,
    /// The nodes whose probes are often late.
    pub unsteady_paths: Vec<NodeId>,
}

/// One sentence each, with the remedy.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Notices {
    pub faults: Vec<String>,
    pub warnings: Vec<String>,
}

impl Findings {
    pub fn notices(self, node: NodeId, now: Timestamp) -> Notices {
        let mut notices = Notices::default();
        if let Some(expiry) = self.certificate_expiry {
            let certificate = format!("the certificate in cluster.tls of node {node}");
            let date = expiry.to_rfc3339();
            // A certificate is valid throughout its last second.
            if expiry.as_secs() < now.as_secs() {
                let remedy = "replace it, and restart no node before, because it could not connect again";
                notices.faults.push(format!("{certificate} expired at {date}: {remedy}"));
            } else if expiry <= now.plus(EXPIRY_WARNING) {
                notices.warnings.push(format!("{certificate} expires at {date}: replace it before then"));
            }
        }

        if self.is_withdrawn {
            let cause = "the others cannot connect to it or its paths lose large packets";
            let remedy =
                "check its firewall, advertise_peer and MTU (docs/operations/network.md). It then returns by itself";
            notices.faults.push(format!("node {node} has withdrawn from the cluster, because {cause}: {remedy}"));
        }
        if !self.unsteady_paths.is_empty() {
            let others = Vec::from_iter(self.unsteady_paths.iter().map(|other| format!("node {other}"))).join(", ");
            let remedy = "check for packet loss, and for overloaded CPUs";
            notices.warnings.push(format!("many probes from node {node} to {others} are late: {remedy}"));
        }
        if let Some(fault) = self.dns_fault {
            notices.warnings.push(format!("DNS is slow or down on node {node}, so check its name servers: {fault}"));
        }
        if let Some(loss) = self.tier_loss {
            notices.warnings.push(format!("the tier has lost records, as node {node} has found: {loss}"));
        }
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_causes_a_warning_for_two_weeks_and_then_a_fault() {
        let day = Duration::from_hours(24);
        let expiry = Timestamp::EPOCH.plus(100 * day);
        let counts = |now| {
            let notices = Findings { certificate_expiry: Some(expiry), ..Findings::default() }.notices(NodeId(1), now);
            (notices.warnings.len(), notices.faults.len())
        };
        let times = [expiry.minus(15 * day), expiry.minus(14 * day), expiry, expiry.plus(Duration::from_secs(1))];
        assert_eq!(times.map(counts), [(0, 0), (1, 0), (1, 0), (0, 1)]);
    }
}
