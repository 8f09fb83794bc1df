//! Generates the JSON events that every system receives.
//!
//! A line of `events.txt` has a rule's name and its alternatives, separated by `|`. `<rule>` expands a rule, and
//! `<*rule>` a list of one to nine. `<n9>` is a number below 9, and `<x9>` is 9 hexadecimal digits.

use crate::args::Args;
use anyhow::Context;
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{BufWriter, Write};

const GRAMMAR: &str = include_str!("events.txt");
/// The vocabulary has two to the power of this many words.
const WORD_BITS: u32 = 13;

/// Writes `--count` events to the file `--events`, one per line. Every run writes the same ones.
pub fn write(args: &Args) -> anyhow::Result<()> {
    let path = args.text("events")?;
    let mut file = BufWriter::new(File::create(path).with_context(|| format!("create {path}"))?);
    let mut generator = Generator::new();
    for _ in 0..args.value::<u64>("count")? {
        writeln!(file, "{}", generator.event())?;
    }
    Ok(file.flush()?)
}

/// The lines of a file.
pub fn read(path: &str) -> anyhow::Result<Vec<Bytes>> {
    let text = fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    Ok(text.lines().map(|line| Bytes::copy_from_slice(line.as_bytes())).collect())
}

struct Generator {
    rules: HashMap<&'static str, Vec<&'static str>>,
    words: Vec<String>,
    random: StdRng,
    time_us: u64,
}

impl Generator {
    fn new() -> Generator {
        let mut rules: HashMap<_, Vec<_>> = HashMap::new();
        for (name, alternatives) in GRAMMAR.lines().filter_map(|line| line.split_once(' ')) {
            rules.entry(name).or_default().extend(alternatives.split('|'));
        }
        let mut random = StdRng::seed_from_u64(1);
        let word = |_| {
            let alphabets = ["bcdfghklmnprstvw", "aeiou"].repeat(random.random_range(2..=4));
            alphabets.iter().map(|alphabet| letter(&mut random, alphabet)).collect()
        };
        Generator { rules, words: (0..1 << WORD_BITS).map(word).collect(), random, time_us: 0 }
    }

    fn event(&mut self) -> String {
        let mut text = String::new();
        self.time_us += self.random.random_range(0..2000);
        self.expand("event", &mut text);
        text
    }

    fn expand(&mut self, name: &str, text: &mut String) {
        let (kind, rest) = name.split_at(1);
        match (kind, rest.parse::<u32>()) {
            ("n", Ok(bound)) => *text += &self.random.random_range(0..bound).to_string(),
            ("x", Ok(digits)) => text.extend((0..digits).map(|_| letter(&mut self.random, "0123456789abcdef"))),
            ("*", _) => {
                for _ in 0..self.random.random_range(1..=9) {
                    self.expand(rest, text);
                    text.push(',');
                }
                text.pop();
            }
            _ if name == "word" => {
                // A word's frequency falls with its rank, as in natural text.
                let ranks = 2_usize << self.random.random_range(0..WORD_BITS);
                *text += &self.words[self.random.random_range(0..ranks)];
            }
            _ if name == "time" => {
                let seconds = self.time_us / 1_000_000;
                let micros = self.time_us % 1_000_000;
                *text += &format!("2026-03-02T09:{:02}:{:02}.{micros:06}Z", seconds / 60 % 60, seconds % 60);
            }
            _ => {
                let alternatives = &self.rules[name];
                let chosen = alternatives[self.random.random_range(0..alternatives.len())];
                for (index, part) in chosen.split(['<', '>']).enumerate() {
                    if index % 2 == 0 { text.push_str(part) } else { self.expand(part, text) }
                }
            }
        }
    }
}

fn letter(random: &mut StdRng, alphabet: &str) -> char {
    alphabet.as_bytes()[random.random_range(0..alphabet.len())].into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn events_are_distinct_json_objects_of_about_a_kilobyte() {
        let mut generator = Generator::new();
        let events: HashSet<String> = (0..1000).map(|_| generator.event()).collect();
        assert_eq!(events.len(), 1000);
        for event in &events {
            assert!(serde_json::from_str::<serde_json::Value>(event).expect(event)["type"].is_string());
        }
        let mean = events.iter().map(String::len).sum::<usize>() / events.len();
        assert!((900..1100).contains(&mean), "{mean}");
    }
}
