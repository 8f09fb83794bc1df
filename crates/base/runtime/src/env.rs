//! The injected environment: time, randomness, disk and tasks.

use crate::fs::{Fs, StdFs};
use crate::{
    Clock, DiskSpace, OsRandom, Pools, Random, SeededRandom, SimulatedClock, SystemClock, TaskGroup, TrustedWall,
};
use anabranch_types::Timestamp;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The environment of one node (D12). Cheap to clone. A component that starts tasks gets its own task group with
/// [`Env::in_group`].
#[derive(Clone)]
pub struct Env {
    /// Wall time and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// Wall time that is safe to stamp on records. See [`Env::now`].
    pub wall: Arc<TrustedWall>,
    pub random: Arc<dyn Random>,
    pub fs: Arc<dyn Fs>,
    /// The free space on the data disk.
    pub disk_space: DiskSpace,
    /// Where shared pools report their shortages.
    pub pools: Pools,
    /// Where tasks are started.
    pub tasks: TaskGroup,
}

impl Env {
    /// The machine's own clock, randomness and disk.
    pub fn system() -> Self {
        Env {
            clock: Arc::new(SystemClock::new()),
            wall: Arc::default(),
            random: Arc::new(OsRandom),
            fs: Arc::new(StdFs),
            disk_space: DiskSpace::new(),
            pools: Pools::default(),
            tasks: TaskGroup::root("node"),
        }
    }

    /// A deterministic environment for `seed`. Time starts at `wall` and follows the async runtime, which tests pause
    /// and simulations drive. It uses the real file system unless [`Env::with_fs`] replaces it.
    pub fn simulated(wall: Timestamp, seed: u64) -> Self {
        Env {
            clock: Arc::new(SimulatedClock::starting_at(wall)),
            wall: Arc::default(),
            random: Arc::new(SeededRandom::new(seed)),
            fs: Arc::new(StdFs),
            disk_space: DiskSpace::new(),
            pools: Pools::default(),
            tasks: TaskGroup::root("node"),
        }
    }

    /// Replaces the file system.
    pub fn with_fs(self, fs: Arc<dyn Fs>) -> Self {
        Env { fs, ..self }
    }

    /// The same environment, with a child task group named `name`.
    pub fn in_group(&self, name: &'static str) -> Self {
        Env { tasks: self.tasks.child(name), ..self.clone() }
    }

    /// The time to stamp on records and requests. It is the wall clock, unless that jumped recently.
    pub fn now(&self) -> Timestamp {
        self.wall.now(&*self.clock)
    }

    /// Waits for `span` of the async runtime's time, which tests may pause. Cancel-safe.
    pub async fn sleep(&self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    /// The time until the monotonic clock next reaches a multiple of `period`. Periodic tasks that wait for this long
    /// share their wake-ups.
    pub fn until_multiple_of(&self, period: Duration) -> Duration {
        period - Duration::from_nanos_u128(self.clock.monotonic().since_start().as_nanos() % period.as_nanos().max(1))
    }

    /// Waits until the next multiple of `period`, for a task that polls. Cancel-safe.
    pub async fn tick(&self, period: Duration) {
        self.sleep(self.until_multiple_of(period)).await;
    }

    /// Like [`Env::tick`], but returns `false` as soon as the tasks stop. A stop never interrupts the body of
    /// `while env.every(period).await`.
    pub async fn every(&self, period: Duration) -> bool {
        self.after(self.until_multiple_of(period)).await
    }

    /// Like [`Env::sleep`], but returns `false` as soon as the tasks stop.
    pub async fn after(&self, span: Duration) -> bool {
        self.tasks.until_stopped(self.sleep(span)).await;
        !self.tasks.is_stopping()
    }
}

impl fmt::Debug for Env {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Env").field("clock", &self.clock).field("tasks", &self.tasks).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OnFailure;
    use anabranch_types::Monotonic;

    #[tokio::test(start_paused = true)]
    async fn sleeps_and_the_clock_agree_in_a_simulated_environment() {
        let env = Env::simulated(Timestamp::from_millis(1_742_000_000_000), 1);
        env.sleep(Duration::from_secs(3600)).await;
        assert_eq!(env.clock.monotonic(), Monotonic::from_secs(3600));
        assert_eq!(env.clock.wall(), Timestamp::from_millis(1_742_003_600_000));
    }

    #[tokio::test(start_paused = true)]
    async fn tasks_of_a_child_environment_stop_with_its_parent() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        let frontends = env.in_group("frontends");
        let stopping = frontends.tasks.stopping();
        frontends.tasks.spawn("listener", OnFailure::ShutDown, async move { stopping.cancelled().await });
        assert_eq!(env.tasks.shutdown(Duration::from_secs(1)).await, Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_ends_the_wait_of_a_periodic_task_but_not_its_work() {
        // The work lasts from 10 to 13 s, and from 20 to 23 s.
        for (stop_at, ended_at) in [(15, 15), (21, 23)] {
            let env = Env::simulated(Timestamp::EPOCH, 1);
            let own = env.clone();
            env.tasks.spawn("flush", OnFailure::ShutDown, async move {
                while own.every(Duration::from_secs(10)).await {
                    own.sleep(Duration::from_secs(3)).await;
                }
            });
            env.sleep(Duration::from_secs(stop_at)).await;
            assert_eq!(env.tasks.shutdown(Duration::from_secs(60)).await, Ok(()));
            assert_eq!(env.clock.monotonic(), Monotonic::from_secs(ended_at));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn ticks_fall_on_multiples_of_their_period() {
        let env = Env::simulated(Timestamp::EPOCH, 1);
        env.sleep(Duration::from_millis(70)).await;
        for expected in [250, 500] {
            env.tick(Duration::from_millis(250)).await;
            assert_eq!(env.clock.monotonic(), Monotonic::from_millis(expected));
        }
    }
}
