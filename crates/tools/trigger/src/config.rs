//! The settings and limits of a trigger.

use crate::{Filter, invoke_api};
use http::{HeaderMap, Uri};
use std::time::Duration;

/// Lambda's limit for an event, and for a response.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 6 << 20;
/// Above this size of all backlogs together, a shard reads only when its own backlog is empty.
pub(crate) const BACKLOG_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Clone)]
pub struct Config {
    pub target: Target,
    /// The time limit of one invocation.
    pub timeout: Duration,
    /// The invocations in flight, over all shards. At least 1.
    pub concurrency: usize,
    pub batching: Batching,
    pub record_age_max: Option<Duration>,
    /// Whether a response that is not a partial batch response fails its batch.
    pub reports_item_failures: bool,
    /// A record must match one of them, if there are any.
    pub filters: Vec<Filter>,
    /// Without it, discarded batches are reported on stdout.
    pub on_failure_stream: Option<String>,
}

#[derive(Debug, Clone)]
pub enum Target {
    /// The authorities in the file are trusted in addition to the system's.
    Url(Box<Uri>, HeaderMap, Option<std::path::PathBuf>),
    /// A shell command that starts a Lambda runtime.
    Command(String),
}

impl Target {
    /// The Runtime Interface Emulator fails if it gets a second call during an invocation.
    pub fn default_concurrency(&self) -> usize {
        if matches!(self, Target::Url(url, ..) if invoke_api::is_emulator(url)) { 1 } else { 16 }
    }

    /// Whether the handler was written for Lambda, unlike a webhook.
    pub(crate) fn is_lambda(&self) -> bool {
        match self {
            Target::Url(url, ..) => invoke_api::function(url).is_some(),
            Target::Command(_) => true,
        }
    }
}

/// How a shard's records form batches, at first and after a failure.
#[derive(Debug, Clone, Copy)]
pub struct Batching {
    /// At least 1.
    pub records_max: usize,
    pub window: Duration,
    /// The parallelization factor. At least 1.
    pub lanes: usize,
    pub retries_max: Option<u32>,
    pub bisects: bool,
}
