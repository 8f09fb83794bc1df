//! The agent's metrics, listed in docs/reference/metrics.md. Their labels come from the configuration only.

use crate::convert::Problem;
use crate::tracker::Status;
use ::metrics::Label;

anabranch_telemetry::declare_metrics! {
    counter matches_abandoned = "anabranch_agent_matches_abandoned_total", "matches of a pattern that took too long";
    counter records_sent(..labels) = "anabranch_agent_records_sent_total", "records that the cluster acknowledged";
    counter bytes_sent(..labels) = "anabranch_agent_bytes_sent_total", "data bytes of acknowledged records";
    counter records_skipped(..labels) = "anabranch_agent_records_skipped_total", "bad records that were not sent";
    counter records_altered(..labels) = "anabranch_agent_records_altered_total",
        "bad records that were sent with changes";
    counter files_lost(..labels) = "anabranch_agent_files_lost_total",
        "files that disappeared, were truncated or were corrupt";
    gauge backlog_bytes(..labels) = "anabranch_agent_backlog_bytes",
        "bytes of followed files that are not acknowledged";
    gauge files_open(..labels) = "anabranch_agent_files_open", "files being followed";
    gauge files_unfinished(..labels) = "anabranch_agent_files_unfinished",
        "files whose last line waits for its newline";
    gauge writes_failing(..labels) = "anabranch_agent_writes_failing",
        "1 while writes are being retried after an error";
    gauge checkpoints_failing = "anabranch_agent_checkpoints_failing", "1 while the checkpoint file cannot be saved";
}

pub(crate) struct FlowMetrics(Vec<Label>);

impl FlowMetrics {
    pub fn new(stream: &str, pattern: &str) -> Self {
        describe();
        let metrics =
            FlowMetrics(vec![Label::new("stream", stream.to_owned()), Label::new("pattern", pattern.to_owned())]);
        metrics.sent(0, 0);
        metrics
    }

    pub fn sent(&self, records: usize, bytes: usize) {
        records_sent(&self.0).increment(records as u64);
        bytes_sent(&self.0).increment(bytes as u64);
    }

    pub fn skipped(&self, problem: Problem) {
        records_skipped(&self.with_reason(problem)).increment(1);
    }

    pub fn altered(&self, problem: Problem) {
        records_altered(&self.with_reason(problem)).increment(1);
    }

    pub fn files(&self, status: Status) {
        files_open(&self.0).set(status.followed as f64);
        files_unfinished(&self.0).set(status.unfinished as f64);
        backlog_bytes(&self.0).set(status.backlog_bytes as f64);
        files_lost(&self.0).absolute(status.lost);
    }

    pub fn writes_failing(&self, failing: bool) {
        writes_failing(&self.0).set(u8::from(failing));
    }

    fn with_reason(&self, problem: Problem) -> Vec<Label> {
        self.0.iter().cloned().chain([Label::new("reason", problem.label())]).collect()
    }
}
