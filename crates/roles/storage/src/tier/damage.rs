//! Distinguishes a corrupt object from an outage. Stores report both with a truncated response, a 500, a 503 or a 403.

use super::objects::TierObjects;
use anabranch_s3::StoreError;
use anabranch_shard::ObjectName;
use bytes::Bytes;
use futures::future::try_join_all;
use std::ops::Range;

/// An object is damaged if it fails so many more times, and the store serves all [`CONTROLS`] after each. A store that
/// fails at random passes that in less than one of 10,000 cases, at any rate of failures.
const REPEATS: usize = 3;
const CONTROLS: usize = 8;
/// No shard has an object of this number.
const UNUSED_NUMBER: u64 = 999_999_999_999;

/// What a working store has of an object.
pub(super) enum Stored<T> {
    Intact(T),
    /// It is missing, corrupt or keeps failing, for this reason.
    Unreadable(String),
}

impl<T> Stored<T> {
    pub fn ok(self) -> Option<T> {
        match self {
            Stored::Intact(value) => Some(value),
            Stored::Unreadable(_) => None,
        }
    }
}

impl TierObjects {
    pub(super) async fn read(&self, name: ObjectName, range: Range<u64>) -> Result<Stored<Bytes>, StoreError> {
        let key = name.key();
        let mut failures = 0;
        loop {
            let cause = match self.get(&key, range.clone()).await {
                Ok(Some(bytes)) => return Ok(Stored::Intact(bytes)),
                Ok(None) => return Ok(Stored::Unreadable(format!("{key} is missing"))),
                Err(cause @ StoreError::Overloaded(_)) => return Err(cause),
                Err(cause @ StoreError::Failed(_)) => cause,
            };
            if failures > 0 && !self.serves_others(name, CONTROLS).await {
                return Err(cause);
            }
            if failures == REPEATS {
                return Ok(Stored::Unreadable(format!("{cause}, although the store serves other objects")));
            }
            failures += 1;
        }
    }

    /// Whether the store serves `count` requests. Half of them read the marker. The others ask for a key next to `name`,
    /// because permissions and limits can differ by folder.
    pub(super) async fn serves_others(&self, name: ObjectName, count: usize) -> bool {
        let neighbour = ObjectName { number: UNUSED_NUMBER, ..name }.key();
        let marker = self.found_marker.lock().map_or(neighbour.clone(), |marker| self.marker_key(marker));
        let keys = [&neighbour, &marker].into_iter().cycle().take(count);
        try_join_all(Vec::from_iter(keys.map(|key| self.get(key, 0..1)))).await.is_ok()
    }
}
