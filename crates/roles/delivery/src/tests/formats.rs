use super::{gunzip, json_lines, layout, record};
use crate::batch::Batch;
use crate::limits::OBJECT_BYTES;
use anabranch_types::{ChannelCompression as Compression, RecordFormat as Format};
use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn objects(format: Format, compression: Compression, records: &[impl AsRef<[u8]>]) -> [Bytes; 2] {
    let mut batch = Batch::new(layout(format, compression));
    assert!(records.iter().all(|data| batch.push(&record(0, data.as_ref()), 1)));
    batch.finish()
}

#[test]
fn text_and_json_become_lines_and_other_records_become_dead_letters() {
    let records: [&[u8]; 4] = [b"{\r\n\"a\":1}\n", b"1 2", b"\"\xff\"", b""];
    for (format, lines, dead) in [
        (Format::String, "{\r\n\"a\":1}\n1 2\n\n", &["Iv8i"][..]),
        (Format::Json, "{  \"a\":1}\n", &["MSAy", "Iv8i", ""][..]),
    ] {
        let [body, letters] = objects(format, Compression::None, &records);
        assert_eq!(body, lines);
        let letters = json_lines(&gunzip(&letters));
        assert_eq!(letters.iter().map(|letter| letter["data_base64"].as_str().unwrap()).collect::<Vec<_>>(), dead);
    }
}

#[test]
fn deeply_nested_json_is_delivered() {
    let line = format!("{}{}\n", "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(objects(Format::Json, Compression::None, &[&line])[0], line);
}

#[test]
fn a_range_ends_at_the_hour_and_at_the_size_limit() {
    let mut batch = Batch::new(layout(Format::ByteArray, Compression::None));
    assert!(batch.push(&record(4, &vec![0; OBJECT_BYTES - 1]), 1));
    assert!(!batch.ends_before(&record(5, b"")) && batch.ends_before(&record(6, b"")));
    assert!(batch.push(&record(5, b"1"), 1));
    assert!(batch.ends_before(&record(5, b"")));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn bytes_are_joined_unchanged_under_every_compression(records in any::<Vec<Vec<u8>>>()) {
        let body = |compression| objects(Format::ByteArray, compression, &records)[0].to_vec();
        prop_assert_eq!(body(Compression::None), records.concat());
        prop_assert_eq!(gunzip(&body(Compression::Gzip)), records.concat());
        prop_assert_eq!(zstd::decode_all(&body(Compression::Zstd)[..]).unwrap(), records.concat());
    }
}
