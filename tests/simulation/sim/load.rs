//! The clients that fill slow links, for the checks in `full_links.rs`.

use crate::client::{PutBytes, World};
use std::time::Duration;
use tokio::task::JoinSet;

/// Record sizes are uniform up to this. Large records keep the history short.
pub const RECORD_BYTES_MAX: usize = 32 << 10;
const RECORD_BYTES_MEAN: u64 = RECORD_BYTES_MAX as u64 / 2;
/// The mean size of a put of a steady load.
const PUT_BYTES: u64 = 128 << 10;
/// Above the numbers of all other clients.
const FIRST_CLIENT: usize = 10_000;
const SPARSE_PUTS: usize = 3;
/// Longer than an election takes, so that only heartbeats keep the leaders in place.
const SPARSE_PAUSE: Duration = Duration::from_secs(1);

/// A pattern of puts. None is retried, and the sizes are means.
#[derive(Debug, Clone, Copy)]
pub enum Load {
    /// A few single records, with long pauses.
    Sparse,
    /// One put to one shard.
    Single { bytes: u64 },
    /// Puts that start at a fixed rate, however long the earlier ones take.
    Steady { bytes_per_second: u64, seconds: u64 },
}

impl World {
    /// Returns once every put of `load` has ended.
    pub async fn offer(self, load: Load) -> PutBytes {
        let (count, bytes, pause) = match load {
            Load::Sparse => (SPARSE_PUTS, RECORD_BYTES_MEAN, SPARSE_PAUSE),
            Load::Single { bytes } => (1, bytes, Duration::ZERO),
            Load::Steady { bytes_per_second, seconds } => {
                let pause = Duration::from_micros(PUT_BYTES * 1_000_000 / bytes_per_second);
                ((bytes_per_second * seconds / PUT_BYTES) as usize, PUT_BYTES, pause)
            }
        };
        let mut puts = JoinSet::new();
        for _ in 0..count {
            tokio::time::sleep(pause).await;
            puts.spawn_local(self.clone().put_as_new_client(bytes));
        }
        let mut total = PutBytes::default();
        for put in puts.join_all().await {
            total.stored += put.stored;
            total.unknown += put.unknown;
            total.rejected += put.rejected;
        }
        total
    }

    async fn put_as_new_client(self, bytes: u64) -> PutBytes {
        let client = FIRST_CLIENT + self.history.next_op() as usize;
        let key = format!("load-{client}");
        let mut rng = self.plan.random_for(&key);
        let keys = vec![key; (bytes / RECORD_BYTES_MEAN) as usize];
        self.put_and_count(&mut rng, client, keys, None).await
    }
}
