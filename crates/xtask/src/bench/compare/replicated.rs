//! The replicated contestants: Anabranch, JetStream and Kafka, each as three local processes.

use super::super::{Harness, rivals};
use super::participant::Participant;
use super::results::Results;
use super::{anabranch, jetstream, kafka};

/// The title of the closed-loop table.
pub const MAX_THROUGHPUT: &str = "Maximum throughput";
/// The title of the open-loop table.
pub const OPEN: &str = "Latency at 5,000 records/s";
/// The title of the read table.
pub const READ: &str = "Catch-up reads";
/// The rate of [`OPEN`], which every contestant can sustain with single records.
pub const OPEN_RECORDS_PER_SECOND: u32 = 5_000;

/// A contestant with three replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Replicated {
    /// Anabranch.
    Anabranch,
    /// NATS JetStream.
    JetStream {
        /// One, or as many as Anabranch's stream has shards. Each stream is a Raft group.
        streams: u32,
    },
    /// Kafka with `acks=all`.
    Kafka {
        /// Whether each replica syncs each record before acknowledging it.
        flush: bool,
    },
}

/// All replicated contestants.
pub const ALL: [Replicated; 5] = [
    Replicated::Anabranch,
    Replicated::JetStream { streams: 1 },
    Replicated::JetStream { streams: 8 },
    Replicated::Kafka { flush: true },
    Replicated::Kafka { flush: false },
];

impl Replicated {
    /// The name in tables.
    pub fn name(self) -> String {
        match self {
            Replicated::Anabranch => "anabranch".to_owned(),
            Replicated::JetStream { streams: 1 } => format!("NATS JetStream {}", rivals::NATS_VERSION),
            Replicated::JetStream { streams } => format!("NATS JetStream {}, {streams} streams", rivals::NATS_VERSION),
            Replicated::Kafka { flush: false } => format!("Kafka {}", rivals::KAFKA_VERSION),
            Replicated::Kafka { flush: true } => format!("Kafka {}, flush.messages=1", rivals::KAFKA_VERSION),
        }
    }

    /// What its acknowledgement guarantees.
    pub fn durability(self) -> &'static str {
        match self {
            Replicated::Anabranch => "3 replicas, fdatasync on 2",
            Replicated::JetStream { .. } => "3 replicas, fsync on 2 (`sync_interval: always`)",
            Replicated::Kafka { flush: true } => "3 replicas, fsync on all in-sync replicas (at least 2)",
            Replicated::Kafka { flush: false } => "3 replicas, in memory on all in-sync replicas (at least 2)",
        }
    }
}

impl Participant for Replicated {
    fn title(self) -> String {
        self.name()
    }

    fn is_ours(self) -> bool {
        self == Replicated::Anabranch
    }

    fn prepare(self, harness: &Harness) -> anyhow::Result<()> {
        match self {
            Replicated::Anabranch => Ok(()),
            Replicated::JetStream { .. } => rivals::nats_server(harness).map(drop),
            Replicated::Kafka { .. } => rivals::kafka(harness).map(drop),
        }
    }

    fn measure(self, harness: &Harness, results: &mut Results) -> anyhow::Result<()> {
        match self {
            Replicated::Anabranch => anabranch::measure(harness, results),
            Replicated::JetStream { streams } => jetstream::measure(harness, streams, results),
            Replicated::Kafka { flush } => kafka::measure(harness, flush, results),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_distinct_and_include_the_installed_versions() {
        let mut names = ALL.map(Replicated::name).to_vec();
        assert!(names.iter().filter(|name| name.contains(rivals::NATS_VERSION)).count() == 2, "{names:?}");
        assert!(names.iter().filter(|name| name.contains(rivals::KAFKA_VERSION)).count() == 2, "{names:?}");
        names.dedup();
        assert_eq!(names.len(), ALL.len());
    }
}
