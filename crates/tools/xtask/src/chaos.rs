//! `cargo xtask chaos`: injects faults into real nodes and checks the history that clients record.
//!
//! Faults that the machine cannot inject are reported as skipped. Disk faults need root and loop devices, and slow syncs
//! need a C compiler.

use crate::build::{Builder, Profile};
use crate::prerequisites::Purpose;
use crate::python;
use crate::workspace::Workspace;
use crate::{prerequisites, probe};
use anyhow::{Context, bail, ensure};
use std::path::PathBuf;

const TESTS: &str = "tests/chaos";
const SLOW_NETWORK_TESTS: &str = "tests/chaos/test_chaos.py";
const SLOW_NETWORK: &str = "--slow-network";
const SPLIT_TEST: &str = "while_groups_split";
/// Groups never merge, so a longer run with splits continues on a new cluster, with the next seed.
const SPLIT_ROUND_MINUTES_MAX: f64 = 2.5;
const SPLITS: &str = "--splits";
const MINUTES_DEFAULT: f64 = 5.0;
/// The longest pause of a node, in seconds. A run with splits has shorter ones, because a split needs every node.
const PAUSE_MAX: &str = "60";

/// Runs for the given time, with the given seed or a random one. A shorter run without kills follows, except on a
/// slow network and with splits.
///
/// # Errors
/// When the arguments are invalid, the build fails, or an invariant is violated.
pub fn chaos(workspace: &Workspace, words: &[String]) -> anyhow::Result<()> {
    let Options { minutes, seed, server, slow_network, splits } = options(words)?;
    prerequisites::ensure(workspace, Purpose::Test)?;
    probe::print(workspace.target())?;
    let builder = Builder::new(workspace, if server.is_some() { Profile::Optimised } else { Profile::Release });
    let server = server.map_or_else(|| builder.server(), Ok)?;
    ensure!(server.is_file(), "{} does not exist: build it, or correct the path", server.display());
    let tests = if slow_network { SLOW_NETWORK_TESTS } else { TESTS };
    let filter = if splits { SPLIT_TEST.to_owned() } else { format!("not {SPLIT_TEST}") };
    let rounds = if splits { (minutes / SPLIT_ROUND_MINUTES_MAX).ceil().max(1.0) } else { 1.0 };
    let seconds = (minutes * 60.0 / rounds).to_string();
    (0..rounds as u64).try_for_each(|round| {
        let mut variables = vec![("ANABRANCH_CHAOS_SECONDS", seconds.as_str())];
        variables.extend((!splits).then_some(("ANABRANCH_CHAOS_PAUSE_MAX", PAUSE_MAX)));
        let seed = seed.map(|seed| seed.wrapping_add(round).to_string());
        variables.extend(seed.as_deref().map(|seed| ("ANABRANCH_SEED", seed)));
        variables.extend(slow_network.then_some(("ANABRANCH_CHAOS_SLOW_NETWORK", "1")));
        python::pytest_with(workspace, &builder, &server, &[tests, "-k", &filter, "-s"], &variables)
    })
}

#[derive(Debug, Default, PartialEq)]
struct Options {
    minutes: f64,
    seed: Option<u64>,
    server: Option<PathBuf>,
    slow_network: bool,
    splits: bool,
}

fn options(words: &[String]) -> anyhow::Result<Options> {
    let has = |flag: &str| words.iter().any(|word| word == flag);
    let pairs: Vec<String> = words.iter().filter(|word| *word != SLOW_NETWORK && *word != SPLITS).cloned().collect();
    let mut options = Options {
        minutes: MINUTES_DEFAULT,
        slow_network: has(SLOW_NETWORK),
        splits: has(SPLITS),
        ..Options::default()
    };
    for pair in pairs.chunks(2) {
        match pair {
            [name, value] if name == "--minutes" => {
                options.minutes = value.parse().with_context(|| format!("{value:?} is not a number of minutes"))?;
            }
            [name, value] if name == "--seed" => {
                options.seed = Some(value.parse().with_context(|| format!("{value:?} is not a seed"))?);
            }
            [name, value] if name == "--server" => options.server = Some(std::path::absolute(value)?),
            _ => bail!(
                "unknown arguments {words:?}: use --minutes M, --seed N, --server PATH, {SPLITS} and {SLOW_NETWORK}"
            ),
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> anyhow::Result<Options> {
        options(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn minutes_and_seed_are_read_in_any_order_and_nothing_else() {
        assert_eq!(parse("").expect("nothing is needed"), Options { minutes: MINUTES_DEFAULT, ..Options::default() });
        let both = Options { minutes: 0.5, seed: Some(7), ..Options::default() };
        assert_eq!(parse("--seed 7 --minutes 0.5").expect("both"), both);
        let all = Options { slow_network: true, splits: true, server: Some("/new".into()), ..both };
        assert_eq!(parse("--seed 7 --slow-network --minutes 0.5 --splits --server /new").expect("all"), all);
        for line in ["--minutes", "--minutes x", "--seed -1", "5"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
