use super::*;
use anabranch_runtime::SeededRandom;
use proptest::prelude::*;

const SECRET: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const STREAM: StreamUid = StreamUid(7);

fn id(text: &str) -> KmsKeyId {
    KmsKeyId::new(text).expect("valid")
}

fn keys(lines: &str) -> MasterKeys {
    MasterKeys::parse(&format!("{HEAD}\n{lines}")).expect("a good file")
}

fn generate(keys: &MasterKeys, name: &str) -> Result<WrappedKey, KmsError> {
    keys.generate_data_key(&id(name), STREAM, &SeededRandom::new(1))
}

#[test]
fn a_key_is_found_by_its_id_its_arn_and_its_aliases() {
    let keys = keys(&format!("key k-1 enabled {SECRET} alias/aws/kinesis alias/orders"));
    for name in [
        "k-1",
        "alias/aws/kinesis",
        "alias/orders",
        "arn:aws:kms:eu-west-1:123456789012:key/k-1",
        "arn:aws-cn:kms:cn-north-1:123456789012:alias/orders",
    ] {
        assert_eq!(generate(&keys, name).expect(name).master, id("k-1"), "{name}");
    }
    for name in ["k-2", "orders", "alias/other", "key/k-1", "arn:aws:kinesis:r:123456789012:key/k-1", "arn:aws:kms"] {
        assert!(matches!(generate(&keys, name), Err(KmsError::NotFound { .. })), "{name}");
    }
}

#[test]
fn a_disabled_key_neither_generates_nor_unwraps_data_keys() {
    let wrapped = generate(&keys(&format!("key k enabled {SECRET}")), "k").expect("enabled");
    let disabled = keys(&format!("key k disabled {SECRET}"));
    assert_eq!(generate(&disabled, "k"), Err(KmsError::Disabled { key: id("k") }));
    assert_eq!(disabled.unwrap_data_key(&wrapped, STREAM), Err(KmsError::Disabled { key: id("k") }));
}

#[test]
fn a_data_key_unwraps_only_for_its_stream_and_its_master_key() {
    let all = keys(&format!("key one enabled {SECRET}\nkey two enabled {SECRET}"));
    let wrapped = generate(&all, "one").expect("enabled");
    let data_key = all.unwrap_data_key(&wrapped, STREAM).expect("its own");
    assert_ne!(data_key.bytes(), &[0; 32]);
    let denied =
        |result: Result<DataKey, KmsError>| assert!(matches!(result, Err(KmsError::AccessDenied { .. })), "{result:?}");
    denied(all.unwrap_data_key(&wrapped, StreamUid(8)));
    denied(all.unwrap_data_key(&WrappedKey { master: id("two"), ..wrapped.clone() }, STREAM));
    denied(keys("").unwrap_data_key(&wrapped, STREAM));
    let other = "H".repeat(43) + "=";
    denied(keys(&format!("key one enabled {}", other.replace("H=", "A="))).unwrap_data_key(&wrapped, STREAM));
}

proptest! {
    #[test]
    fn every_flipped_bit_and_truncation_of_a_wrapped_key_is_detected(at in 0usize..61, bit in 0u8..8, seed: u64) {
        let all = keys(&format!("key k enabled {SECRET}"));
        let wrapped = all.generate_data_key(&id("k"), STREAM, &SeededRandom::new(seed)).expect("enabled");
        prop_assert_eq!(wrapped.bytes.len(), 61);
        prop_assert!(all.unwrap_data_key(&wrapped, STREAM).is_ok());
        let mut flipped = wrapped.clone();
        flipped.bytes[at] ^= 1 << bit;
        prop_assert!(all.unwrap_data_key(&flipped, STREAM).is_err());
        let cut = WrappedKey { bytes: wrapped.bytes[..at].to_vec(), ..wrapped };
        prop_assert!(all.unwrap_data_key(&cut, STREAM).is_err());
    }

    #[test]
    fn parsing_arbitrary_text_does_not_panic(text in "(anabranch-keys 1\n)?[ -~\n]{0,200}") {
        let _read_or_not = MasterKeys::parse(&text);
    }
}

#[test]
fn an_invalid_line_is_reported_by_number_and_not_quoted() {
    let good = format!("key k enabled {SECRET}");
    for (text, line, rule) in [
        (String::new(), 1, "the file is empty"),
        (good.clone(), 1, "the first line must be"),
        (format!("{HEAD}\n\n# note\nkex {SECRET}"), 4, "a line must be"),
        (format!("{HEAD}\nkey k/1 enabled {SECRET}"), 2, "an id must have"),
        (format!("{HEAD}\nkey k on {SECRET}"), 2, "the state must be"),
        (format!("{HEAD}\nkey k enabled"), 2, "a secret must be"),
        (format!("{HEAD}\nkey k enabled AAEC"), 2, "a secret must be"),
        (format!("{HEAD}\n{good} orders"), 2, "an alias must start"),
        (format!("{HEAD}\n{good}\n{good}"), 3, "duplicate key id or alias"),
        (format!("{HEAD}\n{good} alias/a alias/a"), 2, "duplicate key id or alias"),
    ] {
        let error = MasterKeys::parse(&text).expect_err(rule);
        let outcome = error.to_string();
        assert!(
            matches!(error, KeyFileError::Line { line: found, .. } if found == line),
            "{outcome}, not {line}: {text}"
        );
        assert!(outcome.contains(rule) && !outcome.contains(&SECRET[..8]), "{outcome}");
    }
}

#[test]
fn a_new_file_has_one_key_for_the_alias_of_the_service() {
    let random = SeededRandom::new(3);
    let (first, second) = (MasterKeys::new_text(&random), MasterKeys::new_text(&random));
    assert_ne!(first, second);
    let keys = MasterKeys::parse(&first).expect("a good file");
    let master = generate(&keys, "alias/aws/kinesis").expect("enabled").master;
    assert!(keys.has(&master) && !MasterKeys::parse(&second).expect("a good file").has(&master));
    let text = master.as_str();
    assert_eq!((text.len(), text.as_bytes()[14]), (36, b'4'), "{text}");
    assert!(!format!("{keys:?}").contains("secret"), "{keys:?}");
}
