use crate::limits::*;
use crate::*;
use anabranch_types::{ConsumerName, ShardId, StreamName};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;
use std::num::NonZeroU32;

const NOW: Minute = Minute(30_000_000);

fn after(minutes: u32) -> Minute {
    Minute(NOW.0 + minutes)
}

fn metric(name: &str) -> Metric {
    Metric::new("app", name, &[]).unwrap()
}

fn datum(metric: Metric, minute: Minute, value: f64) -> Datum {
    Datum { metric, unit: Unit::default(), minute, statistics: Statistics::of(value, 1.0) }
}

fn everything(metric: Metric) -> Selection {
    let (start, end) = (Minute(0), Minute(u32::MAX));
    Selection { metric, unit: None, splits_units: true, start, end, period_minutes: NonZeroU32::MIN }
}

fn sums(store: &MetricStore, metric: Metric, now: Minute) -> Vec<f64> {
    store.query(&Query::Read(vec![everything(metric)]), now).points[0].values().map(|point| point.sum).collect()
}

fn list(store: &MetricStore, filter: Filter, now: Minute) -> Vec<Metric> {
    store.query(&Query::List(filter), now).metrics.into_iter().collect()
}

fn fill(store: &MetricStore, series: usize) {
    store.put((0..series).map(|nth| datum(metric(&format!("m{nth}")), NOW, 1.0)).collect(), NOW).unwrap();
}

fn record(store: &MetricStore, scope: Scope, now: Minute) {
    store.record(&StreamName::new("orders").unwrap(), scope, [(KinesisMetric::IncomingBytes, 7.0)], now);
}

#[test]
fn a_metric_past_a_limit_is_rejected_with_that_limit() {
    let long = "v".repeat(VALUE_CHARACTERS_MAX);
    let error = |name, dimensions: &[(&str, &str)]| Metric::new("app", name, dimensions).unwrap_err();
    assert_eq!(error(" ", &[]), InvalidMetric::Text("metric name", 255));
    assert_eq!(error(&long[..256], &[]), InvalidMetric::Text("metric name", 255));
    assert_eq!(error("m", &[("a", "line\nfeed")]), InvalidMetric::Text("dimension value", 1_024));
    assert_eq!(error("m", &[("a", "1"); 31]), InvalidMetric::Dimensions(31));
    assert_eq!(error("m", &[("a", "1"), ("b", "1"), ("a", "2")]), InvalidMetric::Duplicate("a".into()));
    assert_eq!(error("m", &[("a", &long), ("b", &long)]), InvalidMetric::Size(2_054));
}

#[test]
fn points_and_then_series_expire() {
    let store = MetricStore::default();
    for minute in 0..400 {
        store.put(vec![datum(metric("m"), after(minute), minute.into())], after(minute)).unwrap();
    }
    assert_eq!(sums(&store, metric("m"), after(399)), (220..400).map(f64::from).collect::<Vec<_>>());
    assert_eq!(sums(&store, metric("m"), after(578)), [399.0]);
    assert_eq!(list(&store, Filter::default(), after(579)), []);
}

#[test]
fn a_put_that_does_not_fit_stores_nothing_until_other_series_are_idle() {
    let store = MetricStore::default();
    fill(&store, SERIES_MAX - 1);
    let put = |names: &[&str], now| store.put(names.iter().map(|name| datum(metric(name), now, 1.0)).collect(), now);
    assert_eq!(put(&["m0", "a", "b"], NOW), Err(TooManySeries { needed: 2, free: 1 }));
    assert_eq!((sums(&store, metric("m0"), NOW), sums(&store, metric("a"), NOW)), (vec![1.0], vec![]));
    assert_eq!(put(&["a", "a"], NOW), Ok(()));
    assert_eq!(put(&["m0"], after(IDLE_MINUTES - 1)), Ok(()));
    assert!(put(&["b"], after(IDLE_MINUTES - 1)).is_err());
    assert_eq!(put(&["b"], after(IDLE_MINUTES)), Ok(()));
    assert_eq!(list(&store, Filter::default(), after(IDLE_MINUTES)), [metric("b"), metric("m0")]);
}

#[test]
fn a_table_that_would_exceed_its_memory_keeps_fewer_points() {
    let store = MetricStore::default();
    store.put((0..180).map(|age| datum(metric("old"), Minute(NOW.0 - age), 1.0)).collect(), NOW).unwrap();
    assert_eq!(sums(&store, metric("old"), NOW).len(), 180);
    fill(&store, SERIES_MAX - 1);
    store.put(vec![datum(metric("old"), after(1), 2.0)], after(1)).unwrap();
    let kept = sums(&store, metric("old"), after(1));
    assert_eq!((kept.len(), kept.last()), (130, Some(&2.0)));
}

#[test]
fn clients_and_shards_cannot_crowd_out_a_stream() {
    let store = MetricStore::default();
    fill(&store, SERIES_MAX);
    (0..=SERIES_MAX as u32).for_each(|shard| record(&store, Scope::Shard(ShardId(shard)), NOW));
    record(&store, Scope::Stream, NOW);
    let incoming = incoming("orders");
    assert_eq!(sums(&store, incoming, NOW), [7.0]);
    assert!(store.render(NOW).contains("\nanabranch_cloudwatch_dropped_samples_total{table=\"shards\"} 1\n"));
}

/// Records five series for each of `consumers`.
fn record_consumers(store: &MetricStore, consumers: usize, now: Minute) {
    use KinesisMetric::*;
    let stream = StreamName::new("other").unwrap();
    let metrics = [SubscribeSuccess, EventBytes, EventRecords, EventMillisBehindLatest, EventSuccess];
    for nth in 0..consumers {
        let scope = Scope::Consumer(ConsumerName::new(&nth.to_string()).unwrap());
        store.record(&stream, scope, metrics.map(|metric| (metric, 1.0)), now);
    }
}

#[test]
fn the_series_of_streams_grow_with_the_budget() {
    let kept = [176, 384, 768].map(|budget_mib| {
        let store = MetricStore::of_budget(budget_mib << 20);
        record_consumers(&store, 10_001, NOW);
        store.streams.lock().len
    });
    assert_eq!(kept, [25_000, 25_000, 50_000]);
}

#[test]
fn streams_keep_more_points_until_the_other_tables_need_their_memory() {
    let store = MetricStore::default();
    let incoming = incoming("orders");
    (0..100).for_each(|minute| record(&store, Scope::Stream, after(minute)));
    record_consumers(&store, 5_000, after(99));
    assert_eq!(sums(&store, incoming.clone(), after(100)).len(), 50);

    fill(&store, SERIES_MAX);
    (0..SERIES_MAX as u32).for_each(|shard| record(&store, Scope::Shard(ShardId(shard)), after(100)));
    assert_eq!(sums(&store, incoming, after(101)).len(), 10);
}

#[test]
fn every_listed_kinesis_metric_can_be_read() {
    let store = MetricStore::default();
    for scope in [Scope::Stream, Scope::Shard(ShardId(3)), Scope::Consumer(ConsumerName::new("audit").unwrap())] {
        record(&store, scope, NOW);
    }
    let listed = list(&store, Filter::default(), NOW).into_iter().map(|metric| sums(&store, metric, NOW));
    assert_eq!(listed.collect::<Vec<_>>(), [[7.0]; 3]);
    let of_shards = Filter { dimensions: vec![("ShardId".into(), None)], ..Filter::default() };
    assert_eq!(list(&store, of_shards, NOW).len(), 1);
}

#[test]
fn client_text_stays_inside_its_labels() {
    let store = MetricStore::default();
    let hostile = Metric::new("a\"} 1", "back\\", &[("x=1,y", "100%")]).unwrap();
    store.put(vec![datum(hostile, NOW, -1.5)], NOW).unwrap();
    let labels = r#"{namespace="a\"} 1",metric="back\\",dimensions="x%3D1%2Cy=100%25",unit="None"}"#;
    for (suffix, value) in [("sum", "-1.5"), ("count", "1"), ("max", "-1.5")] {
        assert!(store.render(NOW).contains(&format!("\nanabranch_client_metric_{suffix}{labels} {value}\n")));
    }
    assert!(!store.render(after(2)).contains("anabranch_client_metric_max"));
}

#[test]
fn the_export_is_bounded_and_reports_what_it_omits() {
    let (store, quotes) = (MetricStore::default(), "\"".repeat(VALUE_CHARACTERS_MAX));
    let large = |nth: usize| datum(Metric::new("app", &nth.to_string(), &[("a", &quotes)]).unwrap(), NOW, 1.0);
    store.put((0..1_000).map(large).collect(), NOW).unwrap();
    let text = store.render(NOW);
    assert!(text.len() < EXPORT_BYTES_MAX + (32 << 10));
    let omitted = 1_000 - text.matches("anabranch_client_metric_sum{").count();
    assert!(text.contains(&format!("anabranch_cloudwatch_omitted_series{{table=\"clients\"}} {omitted}\n")));
}

#[test]
fn idle_sources_are_the_first_to_be_omitted() {
    let store = MetricStore::default();
    record_consumers(&store, 4_000, NOW);
    let last = StreamName::new("z").unwrap();
    store.record(&last, Scope::Stream, [(KinesisMetric::IncomingBytes, 0.0)], after(2));
    let text = store.render(after(2));
    assert!(!text.contains("omitted_series{table=\"streams\"} 0"));
    assert!(text.contains("stream=\"z\""));
}

/// The streams of [`crowd`] need more series than a table has.
const CROWD: usize = 2_600;

/// Records a put of `bytes` with ten series. `other` replaces the sample of its metric, or adds a series.
fn put(store: &MetricStore, stream: &str, bytes: f64, other: Option<(KinesisMetric, f64)>, now: Minute) {
    use KinesisMetric::*;
    let zeros = [WriteThrottled, PutRecordsThrottled, PutRecordsFailed, PutRecordsLatency].map(|metric| (metric, 0.0));
    let ones = [IncomingRecords, PutRecordsSuccess, PutRecordsTotal, PutRecordsSuccessful].map(|metric| (metric, 1.0));
    let usual = [(IncomingBytes, bytes), (PutRecordsBytes, bytes)].into_iter().chain(zeros).chain(ones);
    let samples = usual.filter(|(metric, _)| other.is_none_or(|(own, _)| own != *metric)).chain(other);
    store.record(&StreamName::new(stream).unwrap(), Scope::Stream, samples, now);
}

fn crowd(store: &MetricStore, bytes: f64, other: Option<(KinesisMetric, f64)>, now: Minute) {
    (0..CROWD).for_each(|nth| put(store, &format!("crowd-{nth}"), bytes, other, now));
}

fn incoming(stream: &str) -> Metric {
    Metric::new("AWS/Kinesis", "IncomingBytes", &[("StreamName", stream)]).unwrap()
}

fn exported(store: &MetricStore, now: Minute) -> BTreeSet<String> {
    let text = store.render(now);
    assert!(text.len() < EXPORT_BYTES_MAX + (32 << 10) && store.streams.lock().len <= STREAM_SERIES);
    let labels = text.lines().filter_map(|line| line.strip_prefix("anabranch_stream_metric_sum{stream=\""));
    labels.filter_map(|rest| Some(rest.split_once('"')?.0.to_owned())).collect()
}

#[test]
fn the_busiest_streams_get_series_in_a_full_table_by_one_call_or_by_many() {
    let store = MetricStore::default();
    crowd(&store, 100.0, None, NOW);
    put(&store, "large-call", 5e3, None, NOW);
    (0..50).for_each(|_| put(&store, "small-calls", 100.0, None, NOW));

    assert!(exported(&store, NOW).is_superset(&["large-call", "small-calls"].map(String::from).into()));
    assert_eq!(sums(&store, incoming("large-call"), NOW), [5e3]);
    assert_eq!(
        sums(&store, incoming("small-calls"), NOW),
        [4e3],
        "from the call that reaches 1,024 bytes, two levels higher"
    );
}

#[test]
fn a_stream_in_trouble_gets_and_keeps_its_series_among_busier_ones() {
    use KinesisMetric::*;
    let troubles = [
        (PutRecordsFailed, 1.0),
        (PutRecordSuccess, 0.0),
        (RejectedPuts, 1.0),
        (WriteThrottled, 1.0),
        (GetRecordsIteratorAge, 60_000.0),
        (EventMillisBehindLatest, 60_000.0),
        (QueueRetentionUsed, 25.0),
    ];
    let names = troubles.map(|(metric, _)| format!("trouble-{}", metric.name()));
    let store = MetricStore::default();
    crowd(&store, 1e6, None, NOW);
    names.iter().zip(troubles).for_each(|(name, trouble)| put(&store, name, 0.0, Some(trouble), NOW));
    put(&store, "healthy", 0.0, Some((GetRecordsIteratorAge, 59_999.0)), NOW);

    let later = after(IDLE_MINUTES - 1);
    crowd(&store, 1e6, None, later);
    (0..CROWD).for_each(|nth| put(&store, &format!("larger-{nth}"), 1e9, None, later));
    let shown = exported(&store, later);
    assert!(names.iter().all(|name| shown.contains(name)) && !shown.contains("healthy"), "{shown:?}");
}

#[test]
fn an_outage_of_all_other_streams_does_not_hide_the_busiest() {
    let store = MetricStore::default();
    crowd(&store, 0.0, Some((KinesisMetric::PutRecordsFailed, 1.0)), NOW);
    put(&store, "the-busiest", 1e6, None, NOW);
    assert!(exported(&store, NOW).contains("the-busiest"));
}

#[test]
fn steady_streams_keep_their_places_whatever_the_order_and_the_size_of_their_calls() {
    let store = MetricStore::default();
    // The sizes lie on both sides of a level, which starts at 1,024 bytes.
    let round = |minute: usize, streams: std::ops::Range<usize>| {
        for nth in streams.map(|nth| (nth + minute * 1_000) % CROWD) {
            let bytes = [1_000.0, 1_100.0][(nth + minute) % 2];
            put(&store, &format!("crowd-{nth}"), bytes, None, after(minute as u32));
        }
    };
    (0..2).for_each(|minute| round(minute, 0..CROWD));
    let stored = |now| Vec::from_iter(store.streams.lock().summaries(now).into_iter().map(|(source, ..)| source));
    let choice = |now| (exported(&store, now), stored(now));
    let first = choice(after(1));
    for minute in 2..5 {
        for half in [0..CROWD / 2, CROWD / 2..CROWD] {
            round(minute, half);
            assert!(choice(after(minute as u32)) == first, "minute {minute}");
        }
    }
}

#[test]
fn a_stream_that_has_become_quiet_loses_its_place() {
    let store = MetricStore::default();
    put(&store, "once-busy", 1e5, None, NOW);
    crowd(&store, 2e3, None, after(3));
    assert!(exported(&store, after(3)).contains("once-busy"));
    put(&store, "once-busy", 1.0, None, after(12));
    crowd(&store, 2e3, None, after(12));
    assert!(!exported(&store, after(12)).contains("once-busy"));
}

#[test]
fn deleted_sources_are_not_exported_and_cost_a_live_one_no_points() {
    let store = MetricStore::default();
    store.follow_catalog(|| Box::new(|source| matches!(source, Source::Stream(_, Scope::Stream))));
    (0..100).for_each(|minute| record(&store, Scope::Stream, after(minute)));
    record_consumers(&store, 1, after(99));
    assert_eq!(store.render(after(100)).matches("anabranch_stream_metric_sum{").count(), 1);
    assert_eq!(list(&store, Filter::default(), after(100)).len(), 6, "CloudWatch keeps them while there is space");

    record_consumers(&store, 5_000, after(100));
    let incoming = incoming("orders");
    assert_eq!(sums(&store, incoming.clone(), after(101)).len(), 100);
    assert_eq!(list(&store, Filter::default(), after(101)), [incoming]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn merged_replies_summarize_the_samples_of_all_nodes(
        samples in prop::collection::vec((0..3_usize, 0..RETENTION_MINUTES, -99..99), 0..300),
        (start, end, period) in (0..100_u32, 50..200_u32, 1..20_u32),
    ) {
        let (stores, now) = (<[MetricStore; 3]>::default(), after(RETENTION_MINUTES - 1));
        let mut expected = Points::new();
        for &(node, minute, value) in &samples {
            stores[node].put(vec![datum(metric("m"), after(minute), f64::from(value))], now).unwrap();
        }
        for first in (start..end).step_by(period as usize) {
            let inside = samples.iter().filter(|(_, minute, _)| (first..end.min(first + period)).contains(minute));
            let values: Vec<i32> = inside.map(|(.., value)| *value).collect();
            if let (Some(&minimum), Some(&maximum)) = (values.iter().min(), values.iter().max()) {
                let [count, sum, minimum, maximum] = [values.len() as i32, values.iter().sum(), minimum, maximum].map(f64::from);
                expected.insert((after(first), Unit::default()), Statistics { count, sum, minimum, maximum });
            }
        }
        let period_minutes = NonZeroU32::new(period).unwrap();
        let selection = Selection { start: after(start), end: after(end), period_minutes, ..everything(metric("m")) };
        let (query, mut merged) = (encode(&Query::Read(vec![selection])), Reply::default());
        for store in &stores {
            merged.merge(decode(&encode(&store.query(&decode(&query).unwrap(), now))).unwrap());
        }
        prop_assert_eq!(merged.points, [expected]);
    }

    #[test]
    fn any_decodable_query_is_evaluated(bytes in prop::collection::vec(0..4_u8, 0..24)) {
        let store = MetricStore::default();
        fill(&store, 2);
        if let Ok(query) = decode::<Query>(&bytes) {
            let selections = if let Query::Read(selections) = &query { selections.len() } else { 0 };
            prop_assert_eq!(store.query(&query, NOW).points.len(), selections);
        }
    }
}
