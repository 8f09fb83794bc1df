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

fn pack(records: &[RecordOut]) -> Vec<u8> {
    let mut packed = Vec::new();
    let strings = records.iter().flat_map(|record| record.partition_key.iter().chain([&record.data]));
    strings.for_each(|bytes| write_string(&mut packed, bytes));
    packed
}

/// Adds `records` as one chunk, compressed if that is possible.
fn push_compressed(builder: &mut ChunksBuilder, records: &[RecordOut]) {
    let count = records.len() as u16;
    let mut bytes = Vec::new();
    if records[0].partition_key.is_some() && CompressedRecords::write(count, &pack(records), &mut bytes) {
        builder.push(&CheckedChunk::compressed(mark(&records[0]), count, &bytes).expect("well formed"));
    } else {
        push(builder, records, 0..records.len());
    }
}

/// One compressed chunk per record of zeros.
fn zeros(count: u16, bytes: usize) -> Chunks {
    let mut builder = ChunksBuilder::default();
    (0..count).for_each(|position| push_compressed(&mut builder, &[record(position, b"k", vec![0; bytes].into())]));
    builder.finish()
}

/// Packs `records` as one chunk, and adds those in `kept`.
fn push(builder: &mut ChunksBuilder, records: &[RecordOut], kept: std::ops::Range<usize>) {
    let packed = pack(records);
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
        (16, 3, "expanded length"),
        (16, 4, "version"),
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

#[test]
fn lists_are_bounded_by_their_expanded_size() {
    let chunks = zeros(100, 60_000);
    assert!(chunks.list_bytes() < 10_000 && chunks.plain_bytes() > 6_000_000);
    assert!(chunks.into_lists().iter().all(|list| list.plain_bytes() <= CHUNK_LIST_BYTES_MAX));
    let largest = zeros(1, (10 << 20) - 1).into_lists().remove(0).bytes;
    assert!(largest.len() < 1_000 && ChunkList::parse(largest.clone()).is_ok());
    assert_eq!(ChunkList::parse(largest.repeat(2).into()).err(), Some(InvalidChunk("expanded length")));
}

#[test]
fn a_frame_must_hold_what_its_chunk_declares() {
    let list = zeros(1, 100_000).into_lists().remove(0).bytes;
    let expand = |count: u8, plain_bytes: u32, counted_bytes: u32| {
        let mut changed = list.to_vec();
        changed[19] = count;
        changed[24..32].copy_from_slice([plain_bytes, counted_bytes].map(u32::to_be_bytes).as_flattened());
        ChunkList::parse(changed.into()).and_then(ChunkList::expand).err().map(|error| error.0)
    };
    assert_eq!(expand(1, 100_005, 100_001), None);
    assert_eq!(expand(1, 1_005, 1_001), Some("compressed frame"));
    assert_eq!(expand(1, 100_006, 100_001), Some("compressed frame"));
    assert_eq!(expand(1, 100_005, 1), Some("compressed frame"));
    assert_eq!(expand(2, 100_005, 100_001), Some("expanded length"));
    assert_eq!(expand(1, 11 << 20, 100_001), Some("expanded length"));
}

#[test]
fn a_charge_lasts_until_the_last_expanded_record_is_dropped() {
    let charge = Arc::new(());
    let mut chunks = zeros(1, 5_000);
    chunks.hold_with(|| Arc::clone(&charge));
    let records: Vec<_> = chunks.into_records().expect("well formed").collect();
    assert_eq!(Arc::strong_count(&charge), 2);
    drop(records);
    assert_eq!(Arc::strong_count(&charge), 1);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn decrypted_chunks_keep_their_records_up_to_a_failure(chunks in vec(chunk_records(), 1..12), fails_at in 0..80_usize) {
        // The cipher pads the data, and the key is its length.
        let padding = crate::ENCRYPTION_OVERHEAD_BYTES + 5;
        let (mut stored, mut expected) = (ChunksBuilder::default(), Vec::new());
        for mut records in chunks {
            for record in &mut records {
                let is_encrypted = record.partition_key.is_none();
                let key = record.partition_key.clone().unwrap_or_else(|| record.data.len().to_string().into());
                expected.push((RecordOut { partition_key: Some(key), ..record.clone() }, is_encrypted));
                record.data = [&record.data[..], &vec![0; padding * usize::from(is_encrypted)]].concat().into();
            }
            push_compressed(&mut stored, &records);
        }
        let failing = expected.iter().enumerate().filter(|(_, (_, is_encrypted))| *is_encrypted).nth(fails_at);
        expected.truncate(failing.map_or(usize::MAX, |(at, _)| at));

        let (mut plain, mut calls) = (ChunksBuilder::default(), 0);
        for chunk in stored.finish().lists().iter().flat_map(ChunkList::chunks) {
            if calls <= fails_at {
                plain.push_decrypted(&chunk, |record, out| {
                    let length = record.len() - padding;
                    out.extend([&record[..length], length.to_string().as_bytes()].concat());
                    calls += 1;
                    (calls <= fails_at).then_some(length)
                });
            }
        }
        let mut found = Vec::new();
        for list in plain.finish().into_lists() {
            let parsed = ChunkList::parse(list.bytes().clone()).expect("well formed");
            prop_assert_eq!((parsed.plain_bytes(), parsed.last()), (list.plain_bytes(), list.last()));
            prop_assert_eq!(parsed.summary.counted_bytes, list.summary.counted_bytes);
            found.extend(parsed.into_records().expect("valid").map(|record| (record, list.is_decrypted())));
        }
        prop_assert_eq!(found, expected);
    }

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
    fn compressed_chunks_expand_to_the_bytes_of_plain_ones(chunks in vec(chunk_records(), 1..12)) {
        let mut builder = ChunksBuilder::default();
        chunks.iter().for_each(|records| push_compressed(&mut builder, records));
        let built = builder.finish();
        let expected = chunks.iter().map(|records| list_of(records)).collect::<Vec<_>>().concat();
        prop_assert_eq!(built.plain_bytes(), expected.len());
        prop_assert_eq!(built.counted_bytes(), chunks.iter().flatten().map(RecordOut::counted_bytes).sum::<u64>());
        let sent = built.into_lists().into_iter().map(|list| list.bytes).collect::<Vec<_>>().concat();
        prop_assert!(ChunkList::parse(sent.into())?.expand()?.bytes == expected);
    }

    #[test]
    fn the_sample_separates_text_from_random_bytes(random in vec(any::<u8>(), 2_048..9_000)) {
        let text: Vec<u8> = random.iter().map(|byte| b' ' + byte % 95).collect();
        prop_assert!(CompressedRecords::may_shrink(&text) && !CompressedRecords::may_shrink(&text[..2_047]));
        prop_assert!(!CompressedRecords::may_shrink(&random));
        let mut out = vec![7];
        prop_assert!(!CompressedRecords::write(1, &pack(&[record(0, b"k", random.into())]), &mut out) && out == [7]);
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
            prop_assert_eq!(parsed.summary.records, parsed.into_records()?.count());
        }
    }
}

#[test]
fn a_frame_in_an_early_format_of_zstandard_is_rejected_in_any_position() {
    // Version 0.7: the magic number, a header, a raw block of two bytes and the end mark.
    let early = [0x27, 0xb5, 0x2f, 0xfd, 0, 0, 0x40, 0, 2, b'h', b'i', 0xc0, 0, 0];
    let mut standard = Vec::new();
    assert!(write_frame(&[7; 100], &mut standard));

    assert!(expand_frames(&standard.repeat(2), 200, &mut Vec::new()).is_ok());
    assert!(expand_frames(&early, 2, &mut Vec::new()).is_err());
    assert!(expand_frames(&[&standard[..], &early].concat(), 102, &mut Vec::new()).is_err());
}

#[test]
fn a_record_that_was_compressed_before_its_encryption_is_charged_with_its_plain_size() {
    let mut data = vec![crate::COMPRESSED_RECORD_VERSION; 100];
    data[crate::DECLARED_BYTES_OFFSET..][..4].copy_from_slice(&500_000_u32.to_be_bytes());
    let record =
        RecordOut { counter: Counter::ZERO, arrival: Timestamp::EPOCH, partition_key: None, data: data.into() };

    let chunks = Chunks::from_iter([record.clone()]);
    assert_eq!((chunks.counted_bytes(), chunks.plain_bytes()), (500_000, 500_024));
    assert_eq!(chunks.to_vec(), [record]);
}
