//! The public items that release 0.4.0 added. The test is that this file compiles.
//!
//! Never edit it. If it stops compiling, so do released programs: undo that change, and add a new item instead.

use anabranch_client::TierVerified;

const _: fn(TierVerified) -> u64 = |verified| verified.repaired_bytes;
