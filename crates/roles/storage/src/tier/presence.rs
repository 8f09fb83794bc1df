//! Finds out whether another process uses the tier as this node, as a copy of its disks would.
//!
//! Each process keeps its start time in an object of its node. The older of two processes keeps restoring its own note, and
//! the younger one then stops changing the tier. A note that stays for a while proves that there is no older process.

use super::status::Activity;
use super::{Tier, TierObjects};
use crate::hosting::Hosting;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// An older process checks within this.
const PROOF_TIME: Duration = Duration::from_secs(15);
/// This node's previous process explains two: with its note, and with a late put.
const OLDER_NOTES_MAX: u32 = 2;

/// What a process knows of older ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Presence {
    /// It deletes nothing.
    #[default]
    Unproven,
    Alone,
    /// It changes nothing until it is restarted.
    Copy,
}

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    let Tier { objects, status, env, .. } = tier;
    let key = format!("{}/node-{}", objects.cluster, hosting.node);
    let own = format!("{:015} {:032x}", env.now().as_millis(), env.random.u128());
    let mut notes = Notes { key, own, older_count: 0, replaced_at: None, presence: Presence::Unproven };
    while notes.presence != Presence::Copy {
        if !status.is_confirmed() {
            status.set_presence(Presence::Unproven);
            env.sleep(super::ROUND).await;
            continue;
        }
        let failure = notes.check(objects, || env.clock.monotonic()).await.err();
        status.set_presence(if failure.is_some() { Presence::Unproven } else { notes.presence });
        status.set(Activity::Presence, failure.map(|cause| format!("cannot use {}: {cause}", notes.key)));
        env.sleep(CHECK_INTERVAL).await;
    }
    let fault = "an older process uses it as this node, so one of the two has a copy of the other's disks. This node \
        uploads and releases nothing, and its cluster deletes no objects. Stop the copy, and restart this node if it is the \
        original";
    status.set(Activity::Presence, Some(fault.to_owned()));
}

struct Notes {
    key: String,
    /// An older process has a smaller text.
    own: String,
    /// The older notes that were found since this one last stayed.
    older_count: u32,
    /// The monotonic time at which this process last replaced a note that it cannot ignore.
    replaced_at: Option<Duration>,
    presence: Presence,
}

impl Notes {
    async fn check(&mut self, objects: &TierObjects, now: impl Fn() -> Duration) -> Result<(), String> {
        let has_waited = self.replaced_at.is_none_or(|at| now() >= at + PROOF_TIME);
        let found = objects.get(&self.key, 0..self.own.len() as u64).await?;
        let is_older = found.as_ref().is_some_and(|text| text[..] < *self.own.as_bytes());
        if is_older && self.older_count == OLDER_NOTES_MAX {
            self.presence = Presence::Copy;
            return Ok(());
        }
        let is_own = found.as_ref().is_some_and(|text| *text == self.own);
        if !is_own {
            objects.put(&self.key, self.own.clone().into()).await?;
        }
        if is_older || (found.is_some() && !is_own && self.presence != Presence::Alone) {
            self.older_count += u32::from(is_older);
            (self.replaced_at, self.presence) = (Some(now()), Presence::Unproven);
        } else if has_waited {
            (self.older_count, self.presence) = (0, Presence::Alone);
        }
        Ok(())
    }
}
