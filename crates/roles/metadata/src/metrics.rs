//! Metrics of the metadata service, listed in docs/reference/metrics.md.

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use std::time::Duration;

const RESHARD_PAUSE: &str = "anabranch_metadata_reshard_pause_seconds";
const RESHARDS_ABORTED: &str = "anabranch_metadata_reshards_aborted_total";
const ON_DEMAND_RESHARDS: &str = "anabranch_metadata_on_demand_reshards_total";
const REPAIRS: &str = "anabranch_metadata_repairs_total";
const HOT_KEYS: &str = "anabranch_metadata_hot_keys";
const CLOCK_DIFFERENCE: &str = "anabranch_metadata_clock_difference_seconds";

/// Registers the metrics' units and help texts. Call it once at startup.
pub fn describe() {
    describe_histogram!(RESHARD_PAUSE, Unit::Seconds, "time from the first seal of a reshard round to its commit");
    describe_counter!(RESHARDS_ABORTED, Unit::Count, "reshards aborted before a shard was sealed");
    describe_counter!(ON_DEMAND_RESHARDS, Unit::Count, "reshards started for on-demand streams, by direction");
    describe_counter!(REPAIRS, Unit::Count, "failed replicas that a repair has removed, by cause");
    describe_gauge!(HOT_KEYS, Unit::Count, "keys of on-demand streams whose load alone exceeds a shard's limit");
    describe_gauge!(CLOCK_DIFFERENCE, Unit::Seconds, "largest difference between a node's clock and the median");
}

pub(crate) fn round_committed(pause: Duration) {
    histogram!(RESHARD_PAUSE).record(pause.as_secs_f64());
}

pub(crate) fn reshard_aborted() {
    counter!(RESHARDS_ABORTED).increment(1);
}

pub(crate) fn on_demand_reshard(grows: bool) {
    counter!(ON_DEMAND_RESHARDS, "direction" => if grows { "up" } else { "down" }).increment(1);
}

/// A `count` of 0 exports the series, so that an alert sees its first increase.
pub(crate) fn repairs(is_corrupt: bool, count: u64) {
    counter!(REPAIRS, "cause" => if is_corrupt { "corrupt" } else { "node_down" }).increment(count);
}

pub(crate) fn hot_keys(count: usize) {
    gauge!(HOT_KEYS).set(count as f64);
}

pub(crate) fn clock_difference(millis: u128) {
    gauge!(CLOCK_DIFFERENCE).set(millis as f64 / 1_000.0);
}
