//! The keys of a `put` without a key option: one for each open shard, also after a reshard.

use crate::stream::{middle, range};
use anabranch_client::proto::Shard;
use anabranch_client::{Client, Producer, UserRecord};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// A hash key, and the number that is its partition key.
type Key = (u128, usize);

/// Sends records to the shards in turn.
#[derive(Clone)]
pub(super) struct Turns {
    keys: watch::Sender<Vec<Key>>,
    next: usize,
}

impl Turns {
    pub fn new(shards: &[Shard]) -> anyhow::Result<Self> {
        let keys = keys_for(shards, &[])?;
        Ok(Turns { keys: watch::Sender::new(keys), next: 0 })
    }

    pub fn record(&mut self, data: Vec<u8>) -> UserRecord {
        let keys = self.keys.borrow();
        let at = self.next % keys.len();
        self.next = at + 1;
        let (hash_key, number) = keys[at];
        UserRecord { explicit_hash_key: Some(hash_key), ..UserRecord::new(number.to_string(), data) }
    }

    /// Updates the keys of all clones while `producer` writes. It never returns.
    pub async fn follow_reshards(&self, client: &Client, stream: &str, producer: &Producer) {
        let mut stored = 0;
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            let stored_before = std::mem::replace(&mut stored, producer.metrics().records_stored);
            if stored == stored_before {
                continue;
            }
            // After a failure the old keys still work.
            let Ok(shards) = client.list_shards(stream).await else { continue };
            let keys = keys_for(&shards, &self.keys.borrow());
            if let Ok(keys) = keys {
                self.keys.send_replace(keys);
            }
        }
    }
}

/// A shard keeps one of the `old` keys in its range, because only lines of the same key stay in order.
fn keys_for(shards: &[Shard], old: &[Key]) -> anyhow::Result<Vec<Key>> {
    let by_hash_key: BTreeMap<u128, usize> = old.iter().copied().collect();
    let mut unused = by_hash_key.values().max().map_or(0, |number| number + 1);
    let mut keys = Vec::new();
    for shard in shards.iter().filter(|shard| shard.ending_sequence_number.is_none()) {
        let (start, end) = range(shard)?;
        if let Some((hash_key, number)) = by_hash_key.range(start..=end).next() {
            keys.push((*hash_key, *number));
        } else {
            keys.push((middle(shard)?, unused));
            unused += 1;
        }
    }
    anyhow::ensure!(!keys.is_empty(), "the stream has no open shard");
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_client::proto::HashKeyRange;

    fn keys(ranges: &[(u128, u128)], old: &[Key]) -> Vec<Key> {
        let shard = |(start, end): &(u128, u128)| Shard {
            hash_key_range: Some(HashKeyRange { start: start.to_string(), end: end.to_string() }),
            ..Default::default()
        };
        keys_for(&ranges.iter().map(shard).collect::<Vec<_>>(), old).expect("open shards")
    }

    #[test]
    fn a_reshard_changes_only_the_keys_that_it_must() {
        let first = keys(&[(0, 99), (100, 199)], &[]);
        assert_eq!(first, [(50, 0), (150, 1)]);
        let split = keys(&[(100, 199), (0, 19), (20, 99)], &first);
        assert_eq!(split, [(150, 1), (10, 2), (50, 0)]);
        assert_eq!(keys(&[(0, 19), (20, 199)], &split), [(10, 2), (50, 0)]);
    }
}
