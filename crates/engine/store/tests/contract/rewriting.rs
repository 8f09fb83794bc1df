use anabranch_store::{Family, KeyRange, Rewrite, Store, StoreError};

use super::subject::{Subject, entries, finish, write};
use crate::contract;

const VALUE_BYTES: u64 = 32 << 10;

/// Writes and flushes bucket 1, with an incompressible value under each key from 0 to 15.
fn fill(store: &dyn Store) {
    let mut state = 1_u64;
    let mut noise = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    });
    write(store, |batch| {
        batch.create_bucket(1);
        for key in 0..16_u8 {
            batch.put(Family::Bucket(1), &[key], &noise.by_ref().take(VALUE_BYTES as usize).collect::<Vec<_>>());
        }
    });
    store.flush().expect("flush");
}

fn keys(from: u8, to: u8) -> KeyRange {
    vec![from]..vec![to]
}

contract! {
    fn a_rewrite_durably_frees_the_space_of_what_it_removes(subject: S) {
        fill(subject.store());
        let mut kept = entries(subject.store(), Family::Bucket(1));
        kept.retain(|(key, _)| matches!(key[0], 2..5 | 9));
        assert_eq!(subject.store().disk_bytes() / VALUE_BYTES, 16);
        let sizes = subject.store().range_bytes(1, &[keys(2, 5), keys(9, 10)]).expect("it exists");
        assert_eq!(sizes.iter().map(|bytes| bytes / VALUE_BYTES).collect::<Vec<_>>(), [3, 1]);

        finish(subject.store(), Rewrite::new(1, vec![keys(2, 5), keys(9, 10)], 40 << 10)).expect("rewritten");
        assert_eq!((subject.store().disk_bytes() / VALUE_BYTES, subject.store().stats().pending_drops), (4, 0));
        subject = subject.crash();
        assert_eq!(entries(subject.store(), Family::Bucket(1)), kept);
        assert_eq!(subject.store().disk_bytes() / VALUE_BYTES, 4);
    }

    fn a_rewrite_does_not_bring_back_a_dropped_bucket(subject: S) {
        fill(subject.store());
        write(subject.store(), |batch| batch.drop_bucket(1));
        for keep in [vec![keys(0, 9)], Vec::new()] {
            let rewritten = finish(subject.store(), Rewrite::new(1, keep, 1));
            assert_eq!(rewritten, Err(StoreError::UnknownBucket { bucket: 1 }));
        }
        subject.store().flush().expect("flush");
        subject = subject.crash();
        assert!(subject.store().buckets().is_empty());
    }

    fn readers_find_the_bucket_throughout_a_rewrite(subject: S) {
        fill(subject.store());
        let store = subject.store();
        std::thread::scope(|scope| {
            let rewriter = scope.spawn(|| {
                (12..16).rev().try_for_each(|to| finish(store, Rewrite::new(1, vec![keys(0, to)], 1 << 20)))
            });
            while !rewriter.is_finished() {
                assert!(store.get(Family::Bucket(1), &[0]).expect("the bucket exists").is_some());
            }
            rewriter.join().expect("no panic").expect("rewritten");
        });
        assert_eq!(entries(store, Family::Bucket(1)).len(), 12);
    }
}
