//! The lock that a command holds while it changes a location.
//!
//! A command writes `lock-TOKEN`, lists the location, and holds the lock if it sees no other. It then keeps rewriting
//! `lock-TOKEN.alive`. Another command deletes a `lock-TOKEN` whose objects have not changed for [`LEASE`], and lists
//! again. The holder never rewrites `lock-TOKEN`, so it learns of the loss. The objects are empty, so they fit on a full
//! disk, and only the store's clock is used.

use crate::error::{BackupError, failed};
use crate::job::Job;
use crate::repository::{Listing, Repository};
use anabranch_types::Timestamp;
use futures::future::LocalBoxFuture;
use futures::future::{Either, select};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

/// How long a lock outlives its killed or paused holder.
const LEASE: Duration = Duration::from_secs(20);
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
/// How long a command waits for a holder that is alive.
const WAIT_MAX: Duration = Duration::from_secs(120);
/// The pause between attempts is random up to this, so that two commands do not keep colliding.
const PAUSE_MAX_MS: u64 = 2_000;
const PREFIX: &str = "lock-";
const ALIVE: &str = ".alive";

/// A held lock.
pub(crate) struct Lock<'a> {
    repository: &'a Repository,
    name: String,
    /// The objects at the top of the location when the lock was acquired.
    pub top: Listing,
}

impl Lock<'_> {
    /// Renews the lease. After this has succeeded, no other command acquires the lock for [`LEASE`].
    pub async fn confirm(&self) -> Result<(), BackupError> {
        // In this order: a command that deletes the lock afterwards still sees the renewal.
        self.repository.touch(&format!("{}{ALIVE}", self.name)).await?;
        if self.repository.exists(&self.name).await? {
            return Ok(());
        }
        let location = &self.repository.location;
        let seconds = LEASE.as_secs();
        failed(format!(
            "another command took the lock of {location} after this one stalled for {seconds} s: run it again"
        ))
    }

    /// By the store's clock.
    pub fn acquired(&self) -> Timestamp {
        self.top.get(&self.name).copied().unwrap_or_default()
    }

    /// How long before the lock was acquired the top object `name` was written.
    pub fn age(&self, name: &str) -> Duration {
        let millis = |name: &str| self.top.get(name).map_or(0, |modified| modified.as_millis());
        // A time in the future comes from a copy or a wrong clock, and must not last forever.
        Duration::from_millis(millis(&self.name).abs_diff(millis(name)))
    }

    /// Deletes the objects of dead holders. Returns whether no other command can hold the lock.
    async fn clear_others(&self) -> Result<bool, BackupError> {
        let mut others: BTreeMap<&str, Duration> = BTreeMap::new();
        for name in self.top.keys() {
            let lock = name.strip_suffix(ALIVE).unwrap_or(name);
            if is_lock(lock) && lock != self.name {
                let age = others.entry(lock).or_insert(Duration::MAX);
                *age = self.age(name).min(*age);
            }
        }
        let mut is_free = self.top.contains_key(&self.name);
        for (lock, age) in others {
            if age < LEASE {
                is_free = false;
            } else if self.top.contains_key(lock) {
                // Its holder may have renewed it since the listing, which only the next listing shows.
                self.repository.delete(lock).await?;
                is_free = false;
            } else {
                self.repository.delete(&format!("{lock}{ALIVE}")).await?;
            }
        }
        Ok(is_free)
    }
}

fn name_of(token: u128) -> String {
    format!("{PREFIX}{token:032x}")
}

fn is_lock(name: &str) -> bool {
    let token = name.strip_prefix(PREFIX).and_then(|token| u128::from_str_radix(token, 16).ok());
    token.is_some_and(|token| name_of(token) == name)
}

impl Job<'_> {
    /// Runs `work` under the lock. It must call [`Lock::confirm`] before it commits or deletes.
    pub(crate) async fn locked<T>(
        &self,
        work: impl AsyncFnOnce(&Lock<'_>) -> Result<T, BackupError>,
    ) -> Result<T, BackupError> {
        let result = async {
            let lock = self.acquire().await?;
            let work = pin!(work(&lock));
            let renewals = pin!(self.renew(&lock));
            match select(work, renewals).await {
                Either::Left((result, _)) => result,
                Either::Right((Err(lost), _)) => Err(lost),
            }
        };
        let result = result.await;
        self.unlock().await;
        result
    }

    /// Releases the lock of a command whose future was dropped. If the store fails, the lock expires instead.
    pub fn unlock(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(name) = self.lock_token.get().map(name_of) {
                let _expires = self.repository.delete(&format!("{name}{ALIVE}")).await;
                let _expires = self.repository.delete(&name).await;
                self.lock_token.set(None);
            }
        })
    }

    async fn acquire(&self) -> Result<Lock<'_>, BackupError> {
        let repository = self.repository;
        let started = self.env.clock.monotonic();
        for attempt in 0.. {
            let token = self.env.random.u128();
            let name = name_of(token);
            repository.touch(&name).await?;
            self.lock_token.set(Some(token));
            let lock = Lock { repository, name, top: repository.top().await? };
            if lock.clear_others().await? {
                return Ok(lock);
            }
            self.unlock().await;
            if self.env.clock.monotonic() >= started + WAIT_MAX {
                break;
            }
            if attempt == 1 {
                (self.report)(&format!("waiting for the lock: another command is changing {}", repository.location));
            }
            self.env.sleep(Duration::from_millis(self.env.random.u64() % PAUSE_MAX_MS)).await;
        }
        failed(format!("another command is still changing {}: run this one when it has ended", repository.location))
    }

    /// Ends when the lock is lost. It outlasts failures of the store, because the work confirms the lock itself.
    async fn renew(&self, lock: &Lock<'_>) -> Result<Infallible, BackupError> {
        loop {
            self.env.sleep(RENEW_INTERVAL).await;
            match lock.confirm().await {
                Ok(()) | Err(BackupError::Store { .. }) => {}
                Err(lost) => return Err(lost),
            }
        }
    }
}
