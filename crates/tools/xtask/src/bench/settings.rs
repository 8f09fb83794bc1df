//! The settings that a comparison tries for each load, as flags of the client. A rival's first has its defaults.

use super::job::Job;
use super::loads::{Codec, Load, Stage, System, Work};

/// A socket buffer of -1 is sized by the kernel.
const BATCHES: &str = "--batch.size 262144 --linger.ms 10 --max.request.size 8388608 --send.buffer.bytes -1";
const LARGE_BATCHES: &str =
    "--batch.size 1000000 --linger.ms 50 --max.request.size 8388608 --send.buffer.bytes -1 --buffer.memory 67108864";
const LARGE_FETCHES: &str = "--max.poll.records 10000 --fetch.max.wait.ms 10 --receive.buffer.bytes -1";
/// The producer reserves a whole batch for each partition, so its buffer must not be the limit. Our readers verify no
/// checksum either.
const MANY_PARTITIONS: &str = "--buffer.memory 536870912 --max.request.size 33554432 --send.buffer.bytes -1 \
    --receive.buffer.bytes -1 --max.poll.records 10000 --check.crcs false";
/// The largest that any system gets. The backlog includes the records in flight, so the usual one limits the records of
/// a batch and of a sync.
const DEEP_BACKLOG: &str = "--backlog 400000";
const LZ4: &str = "--compression.type lz4";
const ZSTD: &str = "--compression.type zstd --compression.zstd.level 1";
/// The page of settings lists these flags once, and then uses their names.
pub const NAMED: [(&str, &str); 6] = [
    ("BATCHES", BATCHES),
    ("LARGE_BATCHES", LARGE_BATCHES),
    ("LARGE_FETCHES", LARGE_FETCHES),
    ("MANY_PARTITIONS", MANY_PARTITIONS),
    ("LZ4", LZ4),
    ("ZSTD", ZSTD),
];

/// At least one. `quick` uses the first.
pub fn of(Load(system, work): Load) -> Vec<String> {
    let counts: &[u32] = match (system, work) {
        (System::Kafka(_) | System::SyncedKafka(_), Work::Job(_)) => return kafka_job(work),
        (System::Kafka(codec) | System::SyncedKafka(codec), _) => return kafka(codec, work),
        (System::Disk, _) | (_, Work::Nothing) => return vec![String::new()],
        (_, Work::Job(Job::Native)) => {
            // A full buffer gives a batch more records for each of its shards.
            return vec![
                setting(2, &["--callers 20 --records 2000 --buffer-bytes 50000000"]),
                setting(1, &["--callers 100 --records 2000 --buffer-bytes 300000000", DEEP_BACKLOG]),
                setting(1, &["--callers 200 --records 2000 --buffer-bytes 600000000", DEEP_BACKLOG]),
                setting(2, &["--callers 50 --records 2000 --buffer-bytes 150000000", DEEP_BACKLOG]),
                setting(2, &["--callers 100 --records 2000 --buffer-bytes 300000000", DEEP_BACKLOG]),
                setting(3, &["--callers 32"]),
            ];
        }
        (_, Work::Job(Job::EncryptedNative)) => return vec![setting(3, &["--callers 32"])],
        (_, Work::Job(Job::SteadyNative)) => return vec![setting(1, &["--records 1 --callers 1000"])],
        (_, Work::Job(Job::PacedNative)) => return vec![setting(3, &["--callers 16 --buffer-ms 0"])],
        (_, Work::Job(Job::Aws)) => {
            // A gateway merges only its own calls, so one connection gives the largest chunks.
            let shared = [(1, 24), (1, 48), (1, 96), (3, 32), (3, 64)];
            let shared =
                shared.map(|(count, callers)| setting(count, &[&format!("--callers {callers}"), DEEP_BACKLOG]));
            return [&[setting(24, &[])], &shared[..]].concat();
        }
        (_, Work::Job(Job::PacedAws)) => &[48],
        (_, Work::Job(Job::LightNative)) => return vec![setting(3, &["--records 1 --callers 4 --buffer-ms 0"])],
        (_, Work::Job(Job::LightAws)) => return vec![setting(3, &["--records 1 --callers 4"])],
        (_, Work::Job(Job::StoredNative)) => return of(Load(system, Work::Job(Job::Native)))[..1].to_vec(),
        (_, Work::Job(_)) => &[6],
        (_, Work::QueueLatency) => &[6],
        (_, Work::Queue10 | Work::Queue100) => &[50],
        (System::JetStream, _) => &[1, 4, 16],
        (_, Work::Bulk | Work::Json | Work::DelayedJson) => {
            return vec![
                setting(6, &["--records 100"]),
                setting(3, &["--records 500"]),
                setting(12, &["--records 500"]),
            ];
        }
        (_, Work::Single5000 | Work::DelayedSingle5000) => &[1],
        (System::OneNode | System::Ferrokinesis, Work::Put100) => &[16, 4, 64],
        (_, Work::Put500) => &[8, 2, 32],
        (_, Work::Put100 | Work::PlainPut100 | Work::Quarter | Work::SmallBulk) => &[16],
        (_, Work::ColdFollow | Work::Follow | Work::GetRecords | Work::RandomFollow) => &[8],
        _ => &[64],
    };
    counts.iter().map(|count| setting(*count, &[])).collect()
}

/// The setting with which a backlog is written. Kafka's consumers expand LZ4 faster than any other codec.
pub fn for_backlog(system: System) -> String {
    match system {
        System::Kafka(Codec::Plain) => setting(1, &[BATCHES]),
        System::Kafka(_) => setting(1, &[BATCHES, LZ4]),
        _ => setting(3, &["--records 500"]),
    }
}

fn kafka(codec: Codec, work: Work) -> Vec<String> {
    let defaults = setting(1, &[]);
    // A fetcher syncs its partitions one after another.
    let fetchers = "--fetchers 4";
    if let Stage::Reads(_) = work.stage() {
        let larger = "--max.partition.fetch.bytes 4194304";
        return vec![defaults, setting(2, &[LARGE_FETCHES, larger]), setting(4, &[LARGE_FETCHES])];
    }
    if work.is_open_loop() {
        let batches = "--batch.size 65536";
        let one_request = "--linger.ms 0 --max.in.flight.requests.per.connection 1";
        return vec![
            defaults,
            setting(1, &[batches, one_request]),
            setting(1, &[batches, "--linger.ms 2"]),
            setting(1, &[batches, fetchers]),
        ];
    }
    let plain =
        [defaults, setting(1, &[LARGE_BATCHES]), setting(2, &[LARGE_BATCHES, fetchers]), setting(2, &[BATCHES])];
    let with_lz4 = plain.clone().map(|plain| format!("{plain} {LZ4}"));
    let with_zstd = [setting(2, &[LARGE_BATCHES, ZSTD])];
    match codec {
        Codec::Plain => plain.to_vec(),
        Codec::Compressed => [&with_lz4[..], &with_zstd].concat(),
        Codec::Best => [&plain[..3], &with_lz4[1..], &with_zstd].concat(),
    }
}

/// A broker syncs the partitions of a request one after another. Larger batches need fewer syncs, and more producers
/// and fetchers sync in parallel.
fn kafka_job(work: Work) -> Vec<String> {
    let tuned = |producers: u32, flags: &[&str]| setting(producers, &[flags.join(" ").as_str(), MANY_PARTITIONS]);
    let one_request = "--max.in.flight.requests.per.connection 1";
    if work == Work::Job(Job::LightNative) {
        return vec![setting(1, &["--records 1"]), setting(1, &["--records 1 --linger.ms 0"])];
    }
    if work == Work::Job(Job::SteadyNative) {
        let like_ours = "--records 1 --linger.ms 20";
        return vec![
            setting(1, &["--records 1"]),
            setting(1, &[like_ours]),
            setting(1, &[like_ours, one_request, "--fetchers 4"]),
        ];
    }
    if work.is_open_loop() {
        let at_once = "--batch.size 131072 --linger.ms 0";
        // The defaults are left out, because they can fall so far behind that no measured record is sent.
        return vec![
            tuned(1, &[at_once, one_request]),
            tuned(1, &[at_once, one_request, "--fetchers 8"]),
            tuned(1, &[at_once, one_request, "--fetchers 4", LZ4]),
            tuned(2, &["--batch.size 131072 --linger.ms 20", one_request, "--fetchers 4", LZ4]),
        ];
    }
    let batches = "--batch.size 262144 --linger.ms 100 --fetch.min.bytes 1048576 --fetch.max.wait.ms 100";
    if work == Work::Job(Job::StoredNative) {
        return vec![tuned(1, &[batches, one_request, ZSTD])];
    }
    let deep = "--batch.size 524288 --linger.ms 500 --fetch.min.bytes 1048576";
    vec![
        setting(1, &[]),
        tuned(1, &[batches, "--fetchers 4", LZ4]),
        tuned(1, &[batches, one_request, LZ4]),
        tuned(2, &[batches, one_request, "--fetchers 8", LZ4]),
        tuned(1, &[batches, one_request, "--fetchers 4", ZSTD]),
        tuned(1, &[batches, one_request, "--fetchers 4"]),
        tuned(1, &[deep, DEEP_BACKLOG, one_request, "--fetchers 4", LZ4]),
        tuned(1, &[deep, DEEP_BACKLOG, "--fetchers 4", ZSTD]),
    ]
}

fn setting(connections: u32, flags: &[&str]) -> String {
    format!("--connections {connections} {}", flags.join(" ")).trim_end().to_owned()
}
