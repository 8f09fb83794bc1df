//! `cargo xtask chaos`: injects faults into real nodes and checks the history that clients record.
//!
//! Faults that the machine cannot inject are reported as skipped. Disk faults need root and loop devices, and slow syncs
//! need a C compiler.

use crate::build::Profile;
use crate::prerequisites::Purpose;
use crate::python;
use crate::workspace::Workspace;
use crate::{prerequisites, probe};
use anyhow::{Context, bail};

const TESTS: &str = "tests/chaos";
const SLOW_NETWORK_TESTS: &str = "tests/chaos/test_chaos.py";
const SLOW_NETWORK: &str = "--slow-network";
const MINUTES_DEFAULT: f64 = 5.0;
/// The longest pause of a node, in seconds.
const PAUSE_MAX: &str = "60";

/// Runs for the given time, with the given seed or a random one. A shorter run without kills follows, except on a
/// slow network.
///
/// # Errors
/// When the arguments are invalid, the build fails, or an invariant is violated.
pub fn chaos(workspace: &Workspace, words: &[String]) -> anyhow::Result<()> {
    let Options { minutes, seed, slow_network } = options(words)?;
    prerequisites::ensure(workspace, Purpose::Test)?;
    probe::print(workspace.target())?;
    let seconds = (minutes * 60.0).to_string();
    let mut variables = vec![("ANABRANCH_CHAOS_SECONDS", seconds.as_str()), ("ANABRANCH_CHAOS_PAUSE_MAX", PAUSE_MAX)];
    let seed = seed.map(|seed| seed.to_string());
    variables.extend(seed.as_deref().map(|seed| ("ANABRANCH_SEED", seed)));
    variables.extend(slow_network.then_some(("ANABRANCH_CHAOS_SLOW_NETWORK", "1")));
    let tests = if slow_network { SLOW_NETWORK_TESTS } else { TESTS };
    python::pytest(workspace, Profile::Release, &[tests, "-s"], &variables)
}

#[derive(Debug, PartialEq)]
struct Options {
    minutes: f64,
    seed: Option<u64>,
    slow_network: bool,
}

fn options(words: &[String]) -> anyhow::Result<Options> {
    let pairs: Vec<String> = words.iter().filter(|word| *word != SLOW_NETWORK).cloned().collect();
    let mut options = Options { minutes: MINUTES_DEFAULT, seed: None, slow_network: pairs.len() < words.len() };
    for pair in pairs.chunks(2) {
        match pair {
            [name, value] if name == "--minutes" => {
                options.minutes = value.parse().with_context(|| format!("{value:?} is not a number of minutes"))?;
            }
            [name, value] if name == "--seed" => {
                options.seed = Some(value.parse().with_context(|| format!("{value:?} is not a seed"))?);
            }
            _ => bail!("unknown arguments {words:?}: use --minutes M, --seed N and {SLOW_NETWORK}"),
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
        assert_eq!(
            parse("").expect("nothing is needed"),
            Options { minutes: MINUTES_DEFAULT, seed: None, slow_network: false }
        );
        let both = Options { minutes: 0.5, seed: Some(7), slow_network: false };
        assert_eq!(parse("--seed 7 --minutes 0.5").expect("both"), both);
        let all = Options { slow_network: true, ..both };
        assert_eq!(parse("--seed 7 --slow-network --minutes 0.5").expect("all"), all);
        for line in ["--minutes", "--minutes x", "--seed -1", "5"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
