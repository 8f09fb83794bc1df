//! Finds out whether another process uses the tier as this node, as a copy of its disks would.
//!
//! Each process keeps restoring its own note in an object of its node. A note that stays for a while proves that there is no
//! other process. Nothing shows which of two is the original, so both stop changing the tier.

use super::status::Activity;
use super::{Tier, TierObjects};
use crate::hosting::Hosting;
use anabranch_s3::StoreError;
use anabranch_types::Monotonic;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Another process checks within this.
const PROOF_TIME: Duration = Duration::from_secs(15);
/// This node's previous process can cause two changes: the note that it left, and one delayed put.
const CHANGES_MAX: u32 = 2;

/// What a process knows of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Presence {
    /// It deletes nothing.
    #[default]
    Unproven,
    Alone,
    /// Another one is running. It changes nothing.
    Contested,
    /// The other one has stopped, and may be the original. It deletes nothing until it is restarted.
    Remaining,
}

impl Presence {
    fn fault(self) -> Option<&'static str> {
        match self {
            Presence::Unproven | Presence::Alone => None,
            Presence::Contested => Some(
                "another process uses it as this node, so one of the two has a copy of the other's disks. Both upload \
                 and release nothing, and their clusters delete no objects. Stop the copy, and then restart the original",
            ),
            Presence::Remaining => Some(
                "another process has used it as this node, so one of the two has a copy of the other's disks. This \
                 cluster deletes no objects. Restart this node if it is the original, and stop it otherwise",
            ),
        }
    }
}

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    let Tier { objects, status, env, .. } = tier;
    let key = format!("{}/node-{}", objects.cluster, hosting.node);
    // Version 0.3.0 compares the start times.
    let own = format!("{:015} {:032x}", env.now().as_millis(), env.random.u128());
    let mut notes = Notes { key, own, ..Notes::default() };

    loop {
        if !status.is_confirmed() {
            notes.doubt();
            status.set_presence(notes.presence);
            env.sleep(super::ROUND).await;
            continue;
        }

        let checked = notes.check(objects, || env.clock.monotonic()).await;
        let failure = checked.err().map(|cause| format!("cannot use {}: {cause}", notes.key));
        status.set_presence(notes.presence);
        status.set(Activity::Presence, notes.presence.fault().map(str::to_owned).or(failure));
        env.sleep(CHECK_INTERVAL).await;
    }
}

#[derive(Default)]
struct Notes {
    key: String,
    own: String,
    /// Whether the last check has left this process's note in the store.
    is_written: bool,
    /// The changes by others that this process has undone since its note last stayed.
    changes: u32,
    /// The time of the last attempt to undo one.
    undone_at: Option<Monotonic>,
    presence: Presence,
}

impl Notes {
    fn doubt(&mut self) {
        if self.presence == Presence::Alone {
            self.presence = Presence::Unproven;
        }
    }

    async fn check(&mut self, objects: &TierObjects, now: impl Fn() -> Monotonic) -> Result<(), StoreError> {
        self.doubt();
        let has_waited = self.undone_at.is_none_or(|at| now() >= at + PROOF_TIME);
        let found = objects.get(&self.key, 0..self.own.len() as u64).await?;
        let is_own = found.as_ref().is_some_and(|text| *text == self.own);
        let is_changed = !is_own && (found.is_some() || self.is_written);

        let written = if is_own { Ok(()) } else { objects.put(&self.key, self.own.clone().into()).await };
        self.is_written = written.is_ok();
        if is_changed {
            // A full store rejects puts but allows deletions. Another process restores a deleted note too, and so
            // reveals itself.
            let is_undone = self.is_written || objects.delete(&self.key).await.is_ok();
            self.changes = self.changes.saturating_add(is_undone.into());
            self.undone_at = Some(now());
            if self.changes > CHANGES_MAX || self.presence == Presence::Remaining {
                self.presence = Presence::Contested;
            }
        } else if has_waited {
            self.changes = 0;
            self.presence = if self.presence == Presence::Unproven { Presence::Alone } else { Presence::Remaining };
        }
        written
    }
}
