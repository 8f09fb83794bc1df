use super::chunk::write_string;
use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// The records of one chunk. Their sizes cross the boundaries of one-byte and two-byte varints.
fn chunk_records() -> impl Strategy<Value = Vec<RecordOut>> {
    let size = prop_oneof![8 => 0..200_usize, 1 => 16_380..16_390_usize];
    let records = vec((".{0,9}", size, any::<u8>()), 1..12);
    (0..1_u64 << 40, any::<u64>(), any::<bool>(), records).prop_map(|(index, arrival, is_encrypted, records)| {
        let record = |(position, (key, size, byte)): (u16, (String, usize, u8))| RecordOut {
            counter: Counter::new(1, index, position),
            arrival: Timestamp::from_millis(arrival),
            partition_key: (!is_encrypted).then(|| key.into()),
            data: vec![byte; size].into(),
        };
        (0..).zip(records).map(record).collect()
    })
}

fn mark(record: &RecordOut) -> RecordMark {
    RecordMark { counter: record.counter, arrival: record.arrival }
}

/// Packs `records` as one chunk, and adds those in `kept`.
fn push(builder: &mut ChunksBuilder, records: &[RecordOut], kept: std::ops::Range<usize>) {
    let mut packed = Vec::new();
    let strings = records.iter().flat_map(|record| record.partition_key.iter().chain([&record.data]));
    strings.for_each(|bytes| write_string(&mut packed, bytes));
    let (first, is_encrypted) = (mark(&records[0]), records[0].partition_key.is_none());
    let mut chunk = Chunk::new(first, is_encrypted, records.len() as u16, &packed).expect("a valid count");
    let below = |end: usize| move |record: &RecordRef<'_>| record.counter.bits() - first.counter.bits() < end as u64;
    chunk.split_while(below(kept.start)).expect("well formed");
    if let Some(part) = chunk.split_while(below(kept.end)).expect("well formed") {
        builder.push(&part);
    }
    assert_eq!(chunk.is_empty(), kept.end == records.len());
}

fn list_of(records: &[RecordOut]) -> Bytes {
    let mut builder = ChunksBuilder::default();
    push(&mut builder, records, 0..records.len());
    builder.finish().into_lists().remove(0).bytes
}

fn record(position: u16, key: &'static [u8], data: Bytes) -> RecordOut {
    let (counter, arrival) = (Counter::new(0, 3, position), Timestamp::from_millis(0x0102));
    RecordOut { counter, arrival, partition_key: Some(key.into()), data }
}

#[test]
fn a_list_has_the_published_layout() {
    let list = list_of(&[record(4, b"k", "one".into()), record(5, b"ey", Bytes::new())]);
    let header = [[0, 0, 0, 0, 0, 3, 0, 4], [0, 0, 0, 0, 0, 0, 1, 2], [1, 0, 0, 2, 0, 0, 0, 10]].concat();
    assert_eq!(list, [&header[..], b"\x01k\x03one\x02ey\x00"].concat());
}

#[test]
fn an_invalid_list_is_rejected_with_its_part() {
    let list = list_of(&[record(0, b"k", "one".into()), record(1, b"k", "two".into())]);
    let cases = [
        (0, 0x80, "counter"),
        (16, 3, "version"),
        (17, 1, "version"),
        (19, 0, "record count"),
        (19, 1, "length"),
        (19, 3, "record length"),
        (23, 13, "length"),
        (31, 0xff, "partition key"),
    ];
    for (at, byte, part) in cases {
        let mut changed = list.to_vec();
        changed[at] = byte;
        assert_eq!(ChunkList::parse(changed.into()).err(), Some(InvalidChunk(part)), "byte {at}");
    }
    let end = RecordMark { counter: Counter::END, arrival: Timestamp::EPOCH };
    assert_eq!(Chunk::new(end, true, 2, &[0, 0]).err(), Some(InvalidChunk("record count")));
}

#[test]
fn a_large_read_fills_a_few_bounded_lists() {
    let chunks: Chunks = (0..2_000).map(|position| record(position, b"k", vec![7; 1_000].into())).collect();
    let sizes: Vec<usize> = chunks.into_lists().iter().map(|list| list.bytes().len()).collect();
    assert!(sizes.len() <= 11 && sizes.iter().all(|size| *size <= CHUNK_LIST_BYTES_MAX), "{sizes:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn chunks_that_are_cut_anywhere_keep_their_records(
        chunks in vec((chunk_records(), any::<[prop::sample::Index; 2]>()), 0..12),
    ) {
        let (mut builder, mut expected) = (ChunksBuilder::default(), Vec::new());
        for (records, cuts) in chunks {
            let [one, other] = cuts.map(|cut| cut.index(records.len() + 1));
            let kept = one.min(other)..one.max(other);
            expected.extend_from_slice(&records[kept.clone()]);
            push(&mut builder, &records, kept);
        }
        let built = builder.finish();
        let lists = built.clone().into_lists();
        let parsed = lists.iter().map(|list| ChunkList::parse(list.bytes().clone())).collect::<Result<_, _>>()?;
        for chunks in [built, Chunks::from_lists(parsed), expected.iter().cloned().collect()] {
            prop_assert_eq!(&chunks.to_vec(), &expected);
            prop_assert_eq!((chunks.len(), chunks.is_empty()), (expected.len(), expected.is_empty()));
            prop_assert_eq!(chunks.counted_bytes(), expected.iter().map(RecordOut::counted_bytes).sum::<u64>());
            prop_assert_eq!((chunks.first(), chunks.last()), (expected.first().map(mark), expected.last().map(mark)));
            prop_assert_eq!(chunks.has_encrypted(), expected.iter().any(|record| record.partition_key.is_none()));
        }
    }

    #[test]
    fn a_truncated_list_is_rejected_and_a_changed_one_never_panics(
        records in chunk_records(), at: prop::sample::Index, byte: u8,
    ) {
        let list = list_of(&records);
        prop_assert!(ChunkList::parse(list.slice(..at.index(list.len()))).is_err());
        let mut changed = list.to_vec();
        changed[at.index(list.len().min(60))] = byte;
        if let Ok(parsed) = ChunkList::parse(changed.into()) {
            prop_assert_eq!(parsed.summary.records, parsed.into_records().count());
        }
    }
}
