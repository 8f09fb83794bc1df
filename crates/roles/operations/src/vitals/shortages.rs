//! Reports the pools that are short to the metrics, the log and `health`, and names their largest holders.

use crate::REQUEST_MEMORY;
use crate::metrics;
use anabranch_catalog::ShardMap;
use anabranch_cluster::PoolShortage;
use anabranch_runtime::{Holding, PoolReport, PoolUnit, PressureKind};
use anabranch_types::{Holder, Monotonic};
use std::collections::BTreeMap;
use std::time::Duration;

/// A shorter shortage is a burst, which `health` does not report.
const LASTING_AFTER: Duration = Duration::from_secs(10);
/// A shortage ends after this long without an event.
const ENDED_AFTER: Duration = Duration::from_secs(3);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The interval if the last line names another culprit.
const CHANGE_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A line leaves out the holders that have less than the largest divided by this.
const NEGLIGIBLE_DIVISOR: u64 = 100;
/// A client sees their rejections as throttling, which is healthy.
const THROTTLING_POOLS: [&str; 3] = ["call_rates", "group_backlog", "scan_slots"];

#[derive(Default)]
pub(super) struct Shortages {
    pools: BTreeMap<&'static str, Watched>,
}

#[derive(Default)]
struct Watched {
    events: Streak,
    failures: Streak,
    /// The counts at the last line in the log.
    logged: [u64; PressureKind::ALL.len()],
    logged_at: Option<Monotonic>,
    /// The largest holder and its slow reader in that line.
    culprits: [Option<Holder>; 2],
}

/// A counter, and the times of the first and the last of its recent increases.
#[derive(Default)]
struct Streak {
    count: u64,
    span: Option<(Monotonic, Monotonic)>,
    risen_at: Monotonic,
}

impl Streak {
    /// Records the `count` at `now`. Returns whether it has kept rising for [`LASTING_AFTER`].
    fn observe(&mut self, count: u64, now: Monotonic) -> bool {
        self.span = self.span.filter(|(_, last)| now <= *last + ENDED_AFTER);
        if std::mem::replace(&mut self.count, count) != count {
            self.span = Some((self.span.map_or(now, |(first, _)| first), now));
            self.risen_at = now;
        }
        self.span.is_some_and(|(first, last)| first + LASTING_AFTER <= last)
    }
}

impl Watched {
    /// The events that are not in the log yet, if a line is due.
    fn take_unlogged(&mut self, report: &PoolReport, now: Monotonic) -> Option<[u64; PressureKind::ALL.len()]> {
        let culprits = [report.largest.first(), report.slow_reader.as_ref()].map(|one| Some(one?.holder.clone()));
        let interval = if culprits == self.culprits { LOG_INTERVAL } else { CHANGE_LOG_INTERVAL };
        if report.counts == self.logged || self.logged_at.is_some_and(|at| now < at + interval) {
            return None;
        }
        self.logged_at = Some(now);
        self.culprits = culprits;
        let before = std::mem::replace(&mut self.logged, report.counts);
        Some(std::array::from_fn(|kind| report.counts[kind] - before[kind]))
    }
}

impl Shortages {
    /// Exports and logs the `reports` at `now`. Returns the shortages that have lasted.
    pub fn observe(&mut self, reports: &[PoolReport], map: &ShardMap, now: Monotonic) -> Vec<PoolShortage> {
        let mut lasting = Vec::new();
        for report in reports {
            for (kind, count) in PressureKind::ALL.into_iter().zip(report.counts) {
                metrics::pool_pressure(report.name, kind.as_str()).absolute(count);
            }

            let watched = self.pools.entry(report.name).or_default();
            let is_exhausted = watched.failures.observe(failures(report), now);
            if watched.events.observe(report.counts.iter().sum(), now) {
                let reader = report.slow_reader.as_ref().map(|reader| name(&reader.holder, map));
                let reader = reader.map(|reader| format!(", which {reader} reads slowly")).unwrap_or_default();
                let largest_holder = report.largest.first().map(|holding| name(&holding.holder, map) + &reader);
                lasting.push(PoolShortage { pool: report.name.to_owned(), is_exhausted, largest_holder });
            }
            if let Some(counts) = watched.take_unlogged(report, now) {
                log(report, counts, now.saturating_sub(watched.events.risen_at), map);
            }
        }
        lasting
    }
}

/// `age` is that of the last event, whose holders the report has.
fn log(report: &PoolReport, [shortened, rejected, evicted]: [u64; 3], age: Duration, map: &ShardMap) {
    let named = report.largest.iter().filter(|one| one.amount >= report.largest[0].amount / NEGLIGIBLE_DIVISOR);
    let largest = Vec::from_iter(named.map(|holding| describe(holding, report.unit, map))).join(", ");
    let slow_reader = report.slow_reader.as_ref().map(|reader| name(&reader.holder, map) + &origin(reader));
    let pool = report.name;
    let seconds_ago = age.as_secs();
    tracing::warn!(pool, seconds_ago, shortened, rejected, evicted, largest, slow_reader, "a shared pool is short");
}

/// The events that cost a client its request. Other pools evict what is idle.
fn failures(report: &PoolReport) -> u64 {
    let [_, rejected, evicted] = report.counts;
    match report.name {
        name if THROTTLING_POOLS.contains(&name) => 0,
        REQUEST_MEMORY => rejected + evicted,
        _ => rejected,
    }
}

fn describe(holding: &Holding, unit: PoolUnit, map: &ShardMap) -> String {
    let amount = match unit {
        PoolUnit::Bytes => format!("{:.1} MiB", holding.amount as f64 / f64::from(1 << 20)),
        PoolUnit::Slots => holding.amount.to_string(),
        PoolUnit::Calls => format!("{} calls", holding.amount),
    };
    format!("{} ({amount}{})", name(&holding.holder, map), origin(holding))
}

fn origin(holding: &Holding) -> String {
    holding.address.map(|address| format!(" from {address}")).unwrap_or_default()
}

/// A user's name can come from a certificate, so it is escaped.
fn name(holder: &Holder, map: &ShardMap) -> String {
    let stream =
        |uid| map.stream(uid).map_or("a deleted stream".to_owned(), |map| format!("stream {}", map.stream.name));
    match holder {
        Holder::Node => "the node itself".to_owned(),
        Holder::Stream(uid) => stream(*uid),
        Holder::Consumer(uid, id) => {
            match map.stream(*uid).and_then(|map| map.consumers().find(|consumer| consumer.id == *id)) {
                Some(consumer) => format!("consumer {} of {}", consumer.name, stream(*uid)),
                None => format!("a consumer group or channel of {}", stream(*uid)),
            }
        }
        Holder::User(user) => format!("user {}", user.escape_debug()),
        Holder::Claimed(user) => format!("claimed user {}", user.escape_debug()),
        Holder::Anonymous => "clients without credentials".to_owned(),
        Holder::Clients(clients) => name(&clients.0, map),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_catalog::Catalog;

    fn report(name: &'static str, unit: PoolUnit, counts: [u64; 3]) -> PoolReport {
        let holding =
            Holding { holder: Holder::Claimed("a\nb".into()), amount: 3 << 19, address: Some([192, 0, 2, 7].into()) };
        PoolReport { name, unit, counts, largest: vec![holding], slow_reader: None }
    }

    /// The seconds at which the pool is short, each with whether it is exhausted. `at` gives its counts.
    fn short(name: &'static str, unit: PoolUnit, at: impl Fn(u64) -> [u64; 3]) -> Vec<(u64, bool)> {
        let map = Catalog::default().shard_map();
        let mut shortages = Shortages::default();
        let shortage = |second| {
            let lasting = shortages.observe(&[report(name, unit, at(second))], &map, Monotonic::from_secs(second));
            Some((second, lasting.first()?.is_exhausted))
        };
        (0..40).filter_map(shortage).collect()
    }

    #[test]
    fn only_a_lasting_shortage_is_reported_and_only_failures_make_it_exhaustion() {
        let rising = |second: u64| second.min(11);
        let seconds = |is_exhausted| Vec::from_iter((11..=14).map(|second| (second, is_exhausted)));
        assert_eq!(short("slots", PoolUnit::Slots, |at| [0, rising(at), 0]), seconds(true));
        assert_eq!(short("slots", PoolUnit::Slots, |at| [rising(at), 1, rising(at)]).last(), Some(&(14, false)));
        assert_eq!(short("group_backlog", PoolUnit::Bytes, |at| [0, rising(at), 0]), seconds(false));
        assert_eq!(short("scan_slots", PoolUnit::Slots, |at| [0, rising(at), 0]), seconds(false));
        assert_eq!(short("call_rates", PoolUnit::Calls, |at| [0, rising(at), 0]), seconds(false));
        assert_eq!(short(REQUEST_MEMORY, PoolUnit::Bytes, |at| [0, 0, rising(at)]), seconds(true));
        assert_eq!(short("slots", PoolUnit::Slots, |at| [0, at.min(9), 0]), []);
        assert_eq!(short("slots", PoolUnit::Slots, |at| [0, at / 5, 0]), []);
    }

    #[test]
    fn a_pool_is_logged_at_most_once_a_minute_with_all_events_since_its_last_line() {
        let mut watched = Watched::default();
        let line = |second: u64| {
            let report = report("slots", PoolUnit::Slots, [0, second.min(70), 0]);
            Some((second, watched.take_unlogged(&report, Monotonic::from_secs(second))?[1]))
        };
        assert_eq!(Vec::from_iter((0..300).filter_map(line)), [(1, 1), (61, 60), (121, 9)]);
    }

    #[test]
    fn a_new_largest_holder_is_logged_within_ten_seconds() {
        let mut watched = Watched::default();
        let is_logged = |second: &u64| {
            let mut report = report("slots", PoolUnit::Slots, [0, *second, 0]);
            report.largest[0].holder = Holder::User(second.min(&15).to_string().into());
            watched.take_unlogged(&report, Monotonic::from_secs(*second)).is_some()
        };
        assert_eq!(Vec::from_iter((0..100).filter(is_logged)), [1, 11, 21, 81]);
    }

    #[test]
    fn a_holder_is_described_on_one_line() {
        let report = report(REQUEST_MEMORY, PoolUnit::Bytes, [0; 3]);
        let text = describe(&report.largest[0], report.unit, &Catalog::default().shard_map());
        assert_eq!(text, r"claimed user a\nb (1.5 MiB from 192.0.2.7)");
    }
}
