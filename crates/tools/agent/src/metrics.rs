//! The agent's metrics, listed in docs/reference/metrics.md. Their labels come from the configuration only.

use crate::convert::Problem;
use crate::tracker::Status;
use ::metrics::{Label, counter, describe_counter, describe_gauge, gauge};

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
        counter!("anabranch_agent_records_sent_total", self.0.clone()).increment(records as u64);
        counter!("anabranch_agent_bytes_sent_total", self.0.clone()).increment(bytes as u64);
    }

    pub fn skipped(&self, problem: Problem) {
        counter!("anabranch_agent_records_skipped_total", self.with_reason(problem)).increment(1);
    }

    pub fn altered(&self, problem: Problem) {
        counter!("anabranch_agent_records_altered_total", self.with_reason(problem)).increment(1);
    }

    pub fn files(&self, status: Status) {
        gauge!("anabranch_agent_files_open", self.0.clone()).set(status.followed as f64);
        gauge!("anabranch_agent_files_unfinished", self.0.clone()).set(status.unfinished as f64);
        gauge!("anabranch_agent_backlog_bytes", self.0.clone()).set(status.backlog_bytes as f64);
        counter!("anabranch_agent_files_lost_total", self.0.clone()).absolute(status.lost);
    }

    pub fn writes_failing(&self, failing: bool) {
        gauge!("anabranch_agent_writes_failing", self.0.clone()).set(u8::from(failing));
    }

    fn with_reason(&self, problem: Problem) -> Vec<Label> {
        self.0.iter().cloned().chain([Label::new("reason", problem.label())]).collect()
    }
}

/// Records whether the last attempt to save the checkpoints failed.
pub(crate) fn checkpoints_failing(failing: bool) {
    gauge!("anabranch_agent_checkpoints_failing").set(u8::from(failing));
}

pub(crate) fn match_abandoned() {
    counter!("anabranch_agent_matches_abandoned_total").increment(1);
}

fn describe() {
    describe_counter!("anabranch_agent_matches_abandoned_total", "matches of a pattern that took too long");
    describe_counter!("anabranch_agent_records_sent_total", "records that the cluster acknowledged");
    describe_counter!("anabranch_agent_bytes_sent_total", "data bytes of acknowledged records");
    describe_counter!("anabranch_agent_records_skipped_total", "bad records that were not sent");
    describe_counter!("anabranch_agent_records_altered_total", "bad records that were sent with changes");
    describe_counter!("anabranch_agent_files_lost_total", "files that disappeared, were truncated or were corrupt");
    describe_gauge!("anabranch_agent_backlog_bytes", "bytes of followed files that are not acknowledged");
    describe_gauge!("anabranch_agent_files_open", "files being followed");
    describe_gauge!("anabranch_agent_files_unfinished", "files whose last line waits for its newline");
    describe_gauge!("anabranch_agent_writes_failing", "1 while writes are being retried after an error");
    describe_gauge!("anabranch_agent_checkpoints_failing", "1 while the checkpoint file cannot be saved");
}
