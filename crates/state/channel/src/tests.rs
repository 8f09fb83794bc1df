use crate::*;
use anabranch_types::{
    AccountId, AttachmentId, ChannelCompression, ChannelSettings, Counter, RecordFormat, S3Bucket, ShardEpoch, ShardId,
    StorageClass, StreamUid, Timestamp,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use std::time::Duration;

const KEY: ChannelKey = ChannelKey { stream: StreamUid(7), id: 9 };
const SUFFIX: &str = "-shardId-000000000003-0000000000020001-00000000000000ff";

/// The keys of both objects in the bucket `lake`.
fn keys(template: &str, permitted: &str) -> Result<[String; 2], InvalidDestination> {
    let bucket = S3Bucket { name: "lake".to_owned(), owner: AccountId::DEFAULT };
    let settings = &ChannelSettings {
        role_arn: String::new(),
        format: RecordFormat::Json,
        freshness: Duration::ZERO,
        bucket: bucket.clone(),
        key_template: template.to_owned(),
        storage_class: StorageClass::Standard,
        compression: ChannelCompression::Zstd,
        dead_letter_bucket: bucket,
        dead_letter_prefix: "in/bad".to_owned(),
        kms_key: None,
        logging: Default::default(),
    };
    let permitted = &[permitted.parse::<PermittedBucket>().unwrap()];
    let destination = Destination { settings, channel: "pin-s.v1", id: AttachmentId(9), stream: "..", permitted };
    destination.check()?;
    let (range, arrival) = ((ShardId(3), Counter::new(0, 2, 1), 255), Timestamp::from_millis(1_000_000_000_000));
    Ok(Object::ALL.map(|object| destination.key(object, range, arrival).unwrap()))
}

fn swap(shard: u32, expected: Option<u64>, version: u64, stage: Stage) -> Command {
    let cursor = Cursor { version, next: Counter::new(0, 0, 4), since: Timestamp::from_millis(5), stage };
    let added =
        Totals { records: 20, bytes: 21, objects: 22, dead_letters: 23, ..cursor.expiry(Timestamp::from_millis(6)) };
    Command::Swap { shard: epoch(shard), expected, cursor: Some(cursor), added }
}

fn epoch(shard: u32) -> ShardEpoch {
    ShardEpoch { created_s: 8, shard: ShardId(shard) }
}

#[test]
fn the_keys_of_a_range_never_change() {
    let id = AttachmentId(9);
    for (template, stem, extension) in [
        ("in/y=!{yyyy}/!{yy}!{MM}!{dd}T!{HH}:!{mm}", "in/y=2001/010909T01:46", ""),
        ("in/a.b/!{dd}x.json!{extension}", "in/a.b/09x", ".json.zst"),
        ("in/!{channel-id}/!{channel-name}!{extension}", format!("in/{id}/pin-s.v1").as_str(), ".zst"),
    ] {
        let dead_letters = format!("in/bad/pin-s.v1/{id}/2001/09/09/01/errors{SUFFIX}.json.gz");
        assert_eq!(keys(template, " s3://lake/in/ "), Ok([format!("{stem}{SUFFIX}{extension}"), dead_letters]));
    }
}

#[test]
fn an_invalid_destination_is_rejected_with_its_cause() {
    for (template, permitted, cause) in [
        ("plain", "lake", "needs a variable"),
        ("!{dd}/", "lake", "slash"),
        ("!{DD}", "lake", "\"DD\""),
        ("!{dd", "lake", "unclosed"),
        ("!{channel-id}".repeat(31).as_str(), "lake", "1047 bytes"),
        ("in/!{stream-name}/x", "lake/in", "folder of dots"),
        ("backups/manifests/!{dd}", "lake", "\"manifests\""),
        ("backups/!{channel-name}", "lake", "\"pin-\""),
        ("!{dd}", "lakes", "bucket lake is not permitted"),
        ("inner/!{dd}", "lake/in", "permits: in/"),
        ("out/!{dd}", "lake/out", "the dead-letter prefix must"),
    ] {
        let error = keys(template, permitted).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn commands_and_rows_keep_their_bytes() {
    let [since, arrival] = [11, 12].map(Timestamp::from_millis);
    let range = Range { next: Counter::new(0, 0, 10), since, arrival, token: 13, counts: [14, 15] };
    let (cursor, totals) = (&[3_u8, 4, 5, 1, 10, 11, 12, 13, 14, 15][..], &[20_u8, 21, 22, 23, 0, 1, 5, 6][..]);
    let (command, mut channels) = (swap(2, None, 3, Stage::Uploading(range)), Channels::default());
    assert_eq!(postcard::to_vec(&command).unwrap(), [&[0, 8, 2, 0, 1][..], cursor, totals].concat());
    assert!(channels.apply(KEY, command, &mut Vec::new()));
    let summary = (vec![1, 7, 9, 0], [&[1][..], totals, &[0]].concat());
    assert_eq!(channels.rows().collect::<Vec<_>>(), [summary, (vec![1, 7, 9, 1, 8, 2], [&[1][..], cursor].concat())]);
    assert!(channels.load_row(&[1, 7, 9, 1, 8, 2], &[&[2][..], cursor].concat()).is_err());
}

#[test]
fn an_import_reopens_finished_shards_and_can_be_repeated() {
    let (mut old, mut new, moved) = (Channels::default(), Channels::default(), StreamUid(70));
    old.apply(KEY, swap(0, None, 1, Stage::Finished), &mut Vec::new());
    for (key, value) in old.rows().chain(old.rows()) {
        assert_eq!(Channels::move_key(&key, &BTreeMap::new()).unwrap(), None);
        let key = Channels::move_key(&key, &BTreeMap::from([(KEY.stream, moved)])).unwrap().unwrap();
        new.import_row(&key, &value, &mut Vec::new()).unwrap();
    }
    let mut expected = old.progress(KEY);
    expected.cursors.get_mut(&epoch(0)).unwrap().stage = Stage::Reading;
    assert_eq!(new.progress(ChannelKey { stream: moved, ..KEY }), expected);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, rng_seed: RngSeed::Fixed(7), ..ProptestConfig::default() })]

    #[test]
    fn no_template_leaves_its_folder(template in r"(in/)?(in|/|\.|é|\}|!\{|!\{(stream-name|dd|extension)\}){1,6}") {
        for key in keys(&template, "lake/in").into_iter().flatten() {
            prop_assert!(key.starts_with("in/") && !key.contains("/../") && key.contains(SUFFIX), "{}", key);
        }
    }

    #[test]
    fn the_stored_rows_load_as_the_same_state(steps in prop::collection::vec((0..8_u8, 0..3_u32, 0..3_u64), 0..30)) {
        let (mut channels, mut rows, mut loaded) = (Channels::default(), Vec::new(), Channels::default());
        for (kind, shard, version) in steps {
            let expected = version.checked_sub(1);
            let command = match kind {
                0 => Command::Delete,
                1 => Command::Report(Some((epoch(shard), "down".to_owned()))),
                2 => Command::Swap { shard: epoch(shard), expected, cursor: None, added: Totals::default() },
                3 => swap(shard, expected, version, Stage::Finished),
                _ => swap(shard, expected, version, Stage::Reading),
            };
            channels.apply(KEY, command, &mut rows);
        }
        for (key, value) in BTreeMap::from_iter(rows) {
            value.iter().for_each(|value| loaded.load_row(&key, value).unwrap());
        }
        prop_assert_eq!(loaded, channels);
    }
}
