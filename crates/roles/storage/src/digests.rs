//! A replica's digests at recent log indexes, by which replicas are compared (I9).
//!
//! Busy replicas are never at the same index. Each therefore keeps its digests at the last two multiples of several
//! strides. Two replicas have an index in common if they are at most one stride apart.

use anabranch_cluster::StateHash;

const STRIDES: [u64; 5] = [1, 16, 256, 4_096, 65_536];

#[derive(Default)]
pub(crate) struct Digests([[Option<StateHash>; 2]; STRIDES.len()]);

impl Digests {
    /// Whether the digest at this index is needed even within a batch of entries.
    pub fn is_due(index: u64) -> bool {
        index.is_multiple_of(STRIDES[1])
    }

    pub fn record(&mut self, digest: StateHash) {
        for (stride, kept) in STRIDES.into_iter().zip(&mut self.0) {
            if digest.applied.is_multiple_of(stride) {
                kept[(digest.applied / stride % 2) as usize] = Some(digest);
            }
        }
    }

    pub fn all(&self) -> Vec<StateHash> {
        self.0.into_iter().flatten().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn up_to(last: u64) -> Vec<StateHash> {
        let mut digests = Digests::default();
        for applied in (0..last).filter(|index| Digests::is_due(*index)).chain([last]) {
            digests.record(StateHash { applied, hash: !applied });
        }
        digests.all()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 64, ..ProptestConfig::default() })]

        #[test]
        fn two_replicas_share_an_index_that_is_recent_for_their_distance(
            behind in 0..70_000u64,
            lag in 0..65_536u64,
            shift in 0..17u32,
        ) {
            let lag = lag >> shift;
            let ahead = up_to(behind + lag);
            let shared = up_to(behind).into_iter().filter(|digest| ahead.contains(digest));
            let newest = shared.map(|digest| digest.applied).max().expect("an index in common");
            prop_assert!(behind - newest <= 16 * lag);
        }
    }
}
