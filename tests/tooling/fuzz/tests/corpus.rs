//! Replays the inputs that searches have found.

use anabranch_fuzz::{TARGETS, Target, corpus, target};
use std::fs;
use std::panic::catch_unwind;

/// The limit of all corpora together. They are in the repository, and every run of the full tier reads them.
const CORPORA_BYTES_MAX: usize = 1 << 20;

/// The inputs with which `target` fails.
fn failures(target: &Target) -> Vec<String> {
    let inputs = corpus::of(target.name);
    assert!(!inputs.is_empty(), "{} has no inputs: cargo xtask fuzz --grow {0}", target.name);
    let failing = inputs.iter().filter(|(_, bytes)| catch_unwind(|| (target.run)(bytes)).is_err());
    failing.map(|(name, _)| format!("{}.txt: {name}", target.name)).collect()
}

#[test]
fn every_input_that_was_ever_found_passes_its_target() {
    let failing: Vec<String> = TARGETS.iter().flat_map(failures).collect();
    assert!(failing.is_empty(), "the failures are printed above; their inputs: {failing:#?}");
}

#[test]
fn every_corpus_has_a_target() {
    for entry in fs::read_dir(corpus::FOLDER).expect("the corpora can be listed") {
        let file = entry.expect("the corpora can be listed").file_name();
        let name = file.to_str().and_then(|name| name.strip_suffix(".txt"));
        assert!(name.and_then(target).is_some(), "{} belongs to no target", file.display());
    }
}

#[test]
fn targets_have_names_of_their_own() {
    let mut names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), TARGETS.len());
}

#[test]
fn the_corpora_stay_small() {
    let inputs = TARGETS.iter().flat_map(|target| corpus::of(target.name).into_values());
    let bytes: usize = inputs.map(|input| input.len()).sum();
    assert!(bytes <= CORPORA_BYTES_MAX, "{bytes} bytes, at most {CORPORA_BYTES_MAX}");
}
