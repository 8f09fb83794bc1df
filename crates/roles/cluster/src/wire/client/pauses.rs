//! Delays acknowledgements after a pause of the process or its machine, until this node has checked its membership.
//!
//! A recovery may have declared this node lost meanwhile, and nodes that resume together can still form a majority.

use super::PeerLinks;
use crate::epochs::Epochs;
use crate::error::NodeError;
use crate::view::ViewWatch;
use anabranch_types::Timestamp;
use std::time::Duration;

/// A recovery needs two surveys without a response, which take longer.
const PAUSE_MIN: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl PeerLinks {
    /// Whether a peer has reported that the cluster removed this node.
    pub(crate) fn is_removed(&self) -> bool {
        self.common.options.removed.initialized()
    }

    /// Returns at once unless the node has just been paused.
    ///
    /// # Errors
    /// [`NodeError::Unknown`] if the cluster has removed this node, or may have.
    pub(crate) async fn confirm_membership(&self) -> Result<(), NodeError> {
        let unknown = |reason: &str| NodeError::Unknown { reason: reason.to_owned() };
        let options = &self.common.options;
        if self.was_paused(*self.common.awake_at.borrow()) {
            let mut changes = self.common.awake_at.subscribe();
            let checked = changes.wait_for(|awake_at| !self.was_paused(*awake_at));
            if tokio::time::timeout(options.epoch_check_max + PAUSE_MIN, checked).await.is_err() {
                return Err(unknown("this node was paused, and has not checked its membership since"));
            }
        }
        if options.removed.initialized() { Err(unknown("this node was removed from the cluster")) } else { Ok(()) }
    }

    /// The monotonic clock can stand still while a machine is suspended. A step of the wall clock only costs a check.
    fn was_paused(&self, awake_at: Option<Timestamp>) -> bool {
        awake_at.is_some_and(|awake_at| self.common.env.clock.wall() > awake_at.plus(PAUSE_MIN))
    }

    /// Never returns.
    pub(super) async fn watch_for_pauses(&self, epochs: &Epochs, view: &ViewWatch) {
        let env = &self.common.env;
        loop {
            // Read first, so that a pause during the exchange counts too.
            let now = env.clock.wall();
            if self.was_paused(*self.common.awake_at.borrow()) {
                self.exchange_with_members(epochs, view, self.common.options.epoch_check_max).await;
            }
            self.common.awake_at.send_replace(Some(now));
            env.tick(CHECK_INTERVAL).await;
        }
    }
}
