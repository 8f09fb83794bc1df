//! The systems under test and their loads.

use super::job::Job;
use super::{Options, Suite};

/// The length of a sustained write, if the disk allows it.
pub const SUSTAINED_SECONDS: u32 = 60;

/// What a load runs against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum System {
    OneNode,
    Ferrokinesis,
    /// One node with a single data group, which also holds a stream that nothing writes to.
    OneGroup,
    ThreeNodes,
    /// Three nodes that enforce the shard limits, which keeps the stream in fewer data groups.
    DefaultLimits,
    /// Plain files, which show what the disk allows.
    Disk,
    /// A topic that syncs every write.
    SyncedKafka(Codec),
    Kafka(Codec),
    JetStream,
}

/// The compression that a Kafka producer's settings may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    Plain,
    Compressed,
    /// With or without, whichever is faster.
    Best,
}

/// What the clients do. Within a stage, a system runs its loads in this order, but see `plan.rs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// No client.
    Nothing,
    /// 1,000 PutRecord requests a second.
    Put1000,
    PutRecord,
    /// The same without invocation ids.
    PlainPutRecord,
    Put100,
    /// The same without invocation ids.
    PlainPut100,
    /// [`Work::Put100`] at a quarter of its rate.
    Quarter,
    Put500,
    /// A burst of 32-byte records over Produce.
    SmallBulk,
    NoSubscribers,
    Subscribers,
    /// Single puts on a schedule, to a queue whose workers wait.
    QueueLatency,
    /// Workers drain a queue's backlog in batches of 10, the most that the AWS API allows.
    Queue10,
    Queue100,
    /// Random bytes at the maximum rate, over the system's streaming protocol.
    Bulk,
    /// The same with JSON events.
    Json,
    DelayedJson,
    /// 5,000 single records a second, over the system's streaming protocol.
    Single5000,
    DelayedSingle5000,
    /// Catch-up on JSON events that are not in the page cache, by Follow or by Kafka's consumer.
    ColdFollow,
    Follow,
    GetRecords,
    RandomFollow,
    Job(Job),
}

/// The loads that take turns with each other. Stages run in this order, so Kafka is warmest for its latency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Short loads that share a stream.
    Bursts,
    /// Reads that share a backlog, which this work writes.
    Reads(Work),
    /// Each sample has a new stream.
    Writes(Work),
    /// The job on empty servers. From here on, clients use TLS.
    StoredJob,
    /// The whole job at its highest rate. Our nodes are aged.
    Job,
    PacedJob,
    /// Each sample has new nodes, because the flushes of an earlier load would cost more than these records.
    LightJob,
    JobCosts,
}

/// One measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Load(pub System, pub Work);

impl System {
    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            System::OneNode => "one node",
            System::Ferrokinesis => "ferrokinesis",
            System::OneGroup => "one group",
            System::ThreeNodes => "three nodes",
            System::DefaultLimits => "Anabranch",
            System::Disk => "the disk alone",
            System::SyncedKafka(Codec::Plain) => "Kafka, fsync",
            System::SyncedKafka(Codec::Compressed) => "Kafka, fsync, compressed",
            System::SyncedKafka(Codec::Best) => "Kafka, fsync, best codec",
            System::Kafka(Codec::Plain) => "Kafka",
            System::Kafka(Codec::Compressed) => "Kafka, compressed",
            System::Kafka(Codec::Best) => "Kafka, best codec",
            System::JetStream => "JetStream, fsync",
        }
    }

    /// Whether this is Anabranch.
    pub fn is_ours(self) -> bool {
        matches!(self, System::OneNode | System::OneGroup | System::ThreeNodes | System::DefaultLimits)
    }

    pub fn is_kafka(self) -> bool {
        matches!(self, System::Kafka(_) | System::SyncedKafka(_))
    }

    /// The shards or partitions of its stream.
    pub fn shards(self) -> u32 {
        if matches!(self, System::OneNode | System::Ferrokinesis) { 64 } else { 8 }
    }
}

impl Work {
    /// The name in tables.
    pub fn title(self) -> &'static str {
        self.title_and_command().0
    }

    fn title_and_command(self) -> (&'static str, &'static str) {
        match self {
            Work::Nothing => ("No load", ""),
            Work::Put1000 => ("PutRecord, 1,000/s", "put --records 1 --records-per-second 1000"),
            Work::PutRecord => ("PutRecord", "put --records 1"),
            Work::PlainPutRecord => ("PutRecord, not idempotent", "put --records 1 --idempotent false"),
            Work::Put100 => ("PutRecords of 100", "put --records 100"),
            Work::PlainPut100 => ("PutRecords of 100, not idempotent", "put --records 100 --idempotent false"),
            Work::Quarter => ("PutRecords of 100, quarter rate", "put --records 100"),
            Work::Put500 => ("PutRecords of 500", "put --records 500"),
            Work::SmallBulk => ("Produce of 100, 32 bytes", "produce --records 100 --record-bytes 32"),
            Work::NoSubscribers => ("PutRecord, 2,000/s", "put --records 1 --records-per-second 2000"),
            Work::Subscribers => (
                "PutRecord, 2,000/s, idle subscribers",
                "put --records 1 --records-per-second 2000 --idle-stream idle --idle-subscribers 1000",
            ),
            Work::QueueLatency => ("Queue, put to receive, 200/s", "queue --records 1 --records-per-second 200"),
            Work::Queue10 => ("Queue, batches of 10", "queue --records 10 --backlog 100000"),
            Work::Queue100 => ("Queue, batches of 100", "queue --records 100 --backlog 200000"),
            Work::Bulk => ("Write random", "produce"),
            Work::Json => ("Write JSON", "produce --events events.jsonl"),
            Work::DelayedJson => ("Write JSON, 2 ms", "produce --events events.jsonl"),
            Work::Single5000 => ("5,000/s", "produce --records 1 --records-per-second 5000"),
            Work::DelayedSingle5000 => ("5,000/s, 2 ms", "produce --records 1 --records-per-second 5000"),
            Work::ColdFollow => ("Cold read", "follow"),
            Work::Follow => ("Warm read", "follow"),
            Work::GetRecords => ("Warm GetRecords", "read"),
            Work::RandomFollow => ("Warm read, random", "follow"),
            Work::Job(job) => job.title_and_command(),
        }
    }

    pub fn stage(self) -> Stage {
        match self {
            Work::ColdFollow | Work::Follow | Work::GetRecords => Stage::Reads(Work::Json),
            Work::RandomFollow => Stage::Reads(Work::Bulk),
            Work::Bulk | Work::Json | Work::DelayedJson | Work::Single5000 | Work::DelayedSingle5000 => {
                Stage::Writes(self)
            }
            Work::Job(job) => job.stage(),
            _ => Stage::Bursts,
        }
    }

    /// The length of the measured period, except for a read, which ends with its backlog.
    pub fn seconds(self, options: &Options, suite: Suite) -> u32 {
        let sustained = options.sustained_seconds(suite);
        match self {
            Work::Bulk | Work::Json | Work::DelayedJson | Work::Single5000 | Work::DelayedSingle5000 => sustained,
            Work::Job(job) => job.seconds(options, suite),
            // Long enough for several memtable flushes and log segments.
            Work::Quarter => 12,
            // CPU time is counted in ticks of 10 ms, and an idle cluster uses few.
            Work::Nothing => 10,
            // Idle subscribers get a heartbeat every five seconds.
            Work::Put1000 | Work::NoSubscribers | Work::Subscribers => 5,
            _ => 3,
        }
    }

    pub fn is_job(self) -> bool {
        matches!(self, Work::Job(_))
    }

    pub fn has_events(self) -> bool {
        self.is_job()
            || matches!(self.stage(), Stage::Reads(Work::Json) | Stage::Writes(Work::Json | Work::DelayedJson))
    }

    /// Whether the servers reach each other through the relay.
    pub fn is_delayed(self) -> bool {
        matches!(self, Work::DelayedJson | Work::DelayedSingle5000)
    }

    /// Whether the load uses a queue, which a baseline may lack.
    pub fn has_queue(self) -> bool {
        matches!(self, Work::QueueLatency | Work::Queue10 | Work::Queue100)
    }

    /// Whether requests follow a schedule. The best setting then has the lowest latency, not the highest rate.
    pub fn is_open_loop(self) -> bool {
        self == Work::Quarter
            || self.stage() == Stage::PacedJob
            || self.title_and_command().1.contains("--records-per-second")
    }
}

impl Load {
    /// The client's command, without a setting or a length.
    pub fn command(self) -> String {
        let command = self.1.title_and_command().1;
        match self.0 {
            System::JetStream => format!("jetstream-{}", command.replace("produce", "publish")),
            System::Kafka(_) => command.replace("follow", "read"),
            _ => command.to_owned(),
        }
    }

    /// The load that must run first, to find the rate.
    pub fn prerequisite(self) -> Option<Load> {
        let work = match self.1 {
            Work::Quarter => Work::Put100,
            Work::Job(Job::PacedNative) => Work::Job(Job::Native),
            Work::Job(Job::PacedAws) => Work::Job(Job::Aws),
            _ => return None,
        };
        Some(Load(self.0, work))
    }
}
