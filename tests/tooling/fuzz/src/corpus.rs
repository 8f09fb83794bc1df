//! The saved inputs. Each target has one file, with a line `NAME=HEX` for each input.

use std::collections::BTreeMap;
use std::fs;

/// Holds the file `TARGET.txt` of each target.
pub const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/corpus");

/// The inputs of `target`, by name.
///
/// # Panics
/// If the file is missing or malformed.
pub fn of(target: &str) -> BTreeMap<String, Vec<u8>> {
    let path = format!("{FOLDER}/{target}.txt");
    let text = fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{path}: {error}; create it with `cargo xtask fuzz --grow {target}`"));
    text.lines().map(|line| parse(line).unwrap_or_else(|| panic!("{path}: {line:?} is not NAME=HEX"))).collect()
}

fn parse(line: &str) -> Option<(String, Vec<u8>)> {
    let (name, hex) = line.trim_end().split_once('=')?;
    let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok());
    Some((name.to_owned(), bytes.collect::<Option<_>>()?))
}
