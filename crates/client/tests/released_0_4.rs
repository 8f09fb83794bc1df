//! The public items that release 0.4.0 added. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.

use anabranch_client::TierVerified;

const _: fn(TierVerified) -> u64 = |verified| verified.repaired_bytes;
