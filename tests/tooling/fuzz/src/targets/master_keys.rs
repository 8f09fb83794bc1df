//! The master key file.

use anabranch_kms::{KeyFileError, MasterKeys};
use anabranch_types::KmsKeyId;
use std::collections::BTreeSet;

/// A file either parses and all its keys are found, or is rejected with a line number. No output contains a secret.
pub fn master_keys(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let reported = match MasterKeys::parse(text) {
        Ok(keys) => {
            all_are_found(&keys, text);
            format!("{keys:?}")
        }
        Err(error) => {
            let lines = 1..=text.lines().count().max(1);
            assert!(matches!(error, KeyFileError::Line { line, .. } if lines.contains(&line)), "{error}");
            error.to_string()
        }
    };
    // 32 bytes in base64 end with `=`, and no id does.
    let mut secrets = text.split_whitespace().filter(|word| word.ends_with('='));
    assert!(secrets.all(|secret| !reported.contains(secret)), "{reported}");
}

/// Checks that each line of the valid file `text` is a known key, and that names are unique.
fn all_are_found(keys: &MasterKeys, text: &str) {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut names = BTreeSet::new();
    // The first one names the format.
    for line in lines.skip(1) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let ["key", id, _, _, aliases @ ..] = &words[..] else { panic!("{line:?} is not a key") };
        assert!(keys.has(&KmsKeyId::new(id).expect("an id")), "{id} is not found");
        assert!([id].into_iter().chain(aliases).all(|name| names.insert(*name)), "{line:?} has a name that is taken");
    }
}
