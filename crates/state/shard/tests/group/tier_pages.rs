//! How an object's chunks are divided into pages, and its pages into requests.

use anabranch_shard::*;
use anabranch_types::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const NAME: ObjectName =
    ObjectName { cluster: ClusterId(9), stream: StreamUid(1), shard: ShardId(0), number: 0, generation: 0 };
/// An upload adds at most so much at once.
const PART_BYTES: usize = 2 << 20;

/// One encrypted record, which the builder does not try to compress. The counter before it is free for a gap.
fn chunk(nth: usize, bytes: usize) -> StoredChunk {
    let mut value = vec![nth as u8; bytes];
    value[..4].copy_from_slice(&[2, 0, 0, 1]);
    let counter = Counter::from_bits(2 * nth as u64 + 2).expect("it is small");
    StoredChunk::new(counter, Timestamp::EPOCH, value.into()).expect("it has a header")
}

/// The header as a reader gets it, and the chunks of each page.
fn finish(builder: ObjectBuilder, chunks: &[StoredChunk]) -> (ObjectHeader, Vec<Vec<StoredChunk>>) {
    let last = RecordMark { counter: chunks[chunks.len() - 1].last(), arrival: Timestamp::EPOCH };
    let bytes = builder.finish(last).expect("the header holds the pages").bytes;
    let header = ObjectHeader::decode(NAME, &bytes[..HEADER_BYTES_MAX as usize]).expect("one read gets it");
    let decode = |page: Page| page.decode(bytes.slice(page.stored().start as usize..page.stored().end as usize));
    let pages = header.pages().map(|page| decode(page).expect("it is intact")).collect();
    (header, pages)
}

fn runs(header: &ObjectHeader) -> Vec<Vec<Page>> {
    let run_at = |from| Some(header.run_from(header.page_of(Target { from, at: Timestamp::EPOCH })?));
    std::iter::successors(run_at(Counter::ZERO), |run| run_at(run.last()?.counters().end)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn the_largest_object_has_small_pages_and_needs_one_request_for_each_part(
        bytes in prop_oneof![1_000..66_000usize, 66_000..1_000_000usize],
    ) {
        let per_part = PART_BYTES / (bytes + CHUNK_KEY_BYTES);
        let chunks = Vec::from_iter((0..8 * per_part).map(|nth| chunk(nth, bytes)));
        let mut builder = ObjectBuilder::new(NAME, None, 0);
        for part in chunks.chunks(per_part) {
            prop_assert_eq!(builder.full_at(16 << 20), None);
            builder.add(part);
        }
        let (header, pages) = finish(builder, &chunks);
        prop_assert!(pages.concat() == chunks);
        prop_assert!(pages.iter().all(|page| (page.len() - 1) * bytes < 160 << 10));
        prop_assert_eq!(runs(&header).concat(), Vec::from_iter(header.pages()));
        prop_assert!(runs(&header).len() <= 8);
    }

    #[test]
    fn a_replica_that_meets_many_gaps_completes_the_largest_object(per_part in 10..64usize) {
        let chunks = Vec::from_iter((0..512).map(|nth| chunk(nth, 32 << 10)));
        let gaps = Vec::from_iter(chunks.chunks(per_part).map(|part| part[0].first().previous()));
        let mut builder = ObjectBuilder::new(NAME, None, 0);
        for (gap, part) in gaps.iter().zip(chunks.chunks(per_part)) {
            builder.add_gap(*gap);
            builder.add(part);
        }
        let (header, pages) = finish(builder, &chunks);
        prop_assert!(pages.concat() == chunks);
        prop_assert_eq!(Vec::from_iter(header.pages().filter(Page::is_gap).map(|page| page.last().counter)), gaps);
        prop_assert!(runs(&header).iter().all(|run| run.len() == 1 || !run.iter().any(Page::is_gap)));
    }
}
