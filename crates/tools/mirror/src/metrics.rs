//! The mirror's metrics, listed in docs/reference/metrics.md.

anabranch_telemetry::declare_metrics! {
    counter records = "anabranch_mirror_records_total", "records that the target acknowledged";
    counter bytes = "anabranch_mirror_bytes_total", "data bytes of acknowledged records";
    counter retries(side, reason) = "anabranch_mirror_retries_total",
        "calls that were throttled or failed, and were retried";
    counter gaps(reason) = "anabranch_mirror_gaps_total", "gaps in a shard that were skipped with consent";
    gauge target_shortfall(setting) = "anabranch_mirror_target_shortfall",
        "1 if the target offers less than the source in a setting";
    gauge lag_seconds = "anabranch_mirror_lag_seconds", "every record that is older than this has been copied";
    gauge shards = "anabranch_mirror_shards", "shards that are being copied or wait for their twin";
}

pub(crate) fn register() {
    describe();
    for reason in ["expired", "corrupt", "missing"] {
        count_gaps(reason, 0);
    }
}

pub(crate) fn count_gaps(reason: &'static str, count: usize) {
    gaps(reason).increment(count as u64);
}
