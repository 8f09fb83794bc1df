//! Metrics of the metadata service, listed in docs/reference/metrics.md.

anabranch_telemetry::declare_metrics! {
    histogram reshard_pause = "anabranch_metadata_reshard_pause_seconds",
        "time from the first seal of a reshard round to its commit";
    counter reshards_aborted = "anabranch_metadata_reshards_aborted_total",
        "reshards aborted before a shard was sealed";
    counter on_demand_reshards(direction) = "anabranch_metadata_on_demand_reshards_total",
        "reshards started for on-demand streams, by direction";
    counter repairs(cause) = "anabranch_metadata_repairs_total", "failed replicas that a repair has removed, by cause";
    gauge hot_keys = "anabranch_metadata_hot_keys",
        "keys of on-demand streams whose load alone exceeds a shard's limit";
    gauge clock_difference = "anabranch_metadata_clock_difference_seconds",
        "largest difference between a node's clock and the median";
}

/// A `count` of 0 exports the series, so that an alert sees its first increase.
pub(crate) fn count_repairs(is_corrupt: bool, count: u64) {
    repairs(if is_corrupt { "corrupt" } else { "node_down" }).increment(count);
}
