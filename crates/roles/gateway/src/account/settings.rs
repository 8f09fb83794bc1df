//! Converts an account's settings from the catalog to the API.

use crate::gateway::Gateway;
use anabranch_api::{AccountSettings, BillingCommitment, RequestContext};

/// The settings in this node's view. They depend on the time, because a commitment ends without a command.
pub(super) fn settings(gateway: &Gateway, context: &RequestContext) -> AccountSettings {
    let (view, now) = (gateway.view.load(), gateway.now());
    let commitment = view.map.account(context.account).and_then(|account| account.commitment);
    let commitment = match commitment {
        None => BillingCommitment::Disabled { ended: None },
        Some(over) if !over.is_in_force(now) => BillingCommitment::Disabled { ended: over.ends },
        Some(running) => {
            let (started, earliest_end) = (running.started, running.earliest_end());
            match running.ends {
                None => BillingCommitment::Enabled { started, earliest_end },
                Some(_) => BillingCommitment::Ending { started, earliest_end },
            }
        }
    };
    AccountSettings { commitment }
}
