//! The three times by which reads and transfers are judged (docs/internals/design/memory.md#times).

use std::time::Duration;

/// A delay that no reader would notice. What was true of a shard's tip stays true for this long, and a failed step is
/// repeated after it. It exceeds the default pause between KCL's events, whose processors may wait for a lag of 0.
pub const MOMENT: Duration = Duration::from_millis(250);
/// A party that takes longer is slow, and loses its memory or its turn to one that waits. The largest request or
/// response takes about this long on a typical network.
pub const SLOW_AFTER: Duration = Duration::from_secs(1);
/// A client or a leader that is silent for this long has stopped. An election takes less. No long poll waits longer.
pub const STALLED_AFTER: Duration = Duration::from_secs(5);
