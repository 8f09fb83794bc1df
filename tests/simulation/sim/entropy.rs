//! Makes all randomness in the process follow the seed.
//!
//! Our code has its randomness injected (D12), and turmoil seeds tokio. The rest calls the C library: hash map keys,
//! whose order decides which task wakes first, and Raft election timeouts. This module serves those calls from a seeded
//! generator. Libraries cache the results in statics, so only the first run in a process is reproducible.

use rand::SeedableRng;
use rand::rngs::StdRng;

/// Call once, before anything in the process uses randomness.
pub fn seed(seed: u64) {
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
}
