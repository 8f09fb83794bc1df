//! A plaintext data key, which exists only in memory.

use anabranch_runtime::Random;
use std::fmt;

/// 32 secret bytes, from which the keys of one stream's records are derived. Never printed, never stored.
#[derive(Clone, PartialEq, Eq)]
pub struct DataKey([u8; DataKey::BYTES]);

impl DataKey {
    pub const BYTES: usize = 32;

    pub fn new(bytes: [u8; Self::BYTES]) -> Self {
        DataKey(bytes)
    }

    pub fn random(random: &dyn Random) -> Self {
        let mut bytes = [0; Self::BYTES];
        random.fill(&mut bytes);
        DataKey(bytes)
    }

    pub fn bytes(&self) -> &[u8; Self::BYTES] {
        &self.0
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(..)")
    }
}
