//! `cargo xtask soak`: runs three nodes with most features for a long time, from the last release on (`tests/soak`).

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::workspace::Workspace;
use crate::{last_release, python};
use anyhow::{Context, bail, ensure};
use std::env;
use std::path::PathBuf;

const MINUTES_DEFAULT: u32 = 120;
/// The history and the checker's memory grow with the run.
const MINUTES_MAX: u32 = 240;

#[derive(Debug, PartialEq, Eq)]
struct Options {
    minutes: u32,
    seed: Option<u64>,
    server: Option<PathBuf>,
}

/// Builds no server that was given.
///
/// # Errors
/// When the arguments are invalid, a build fails, or a check fails.
pub fn soak(workspace: &Workspace, words: &[String]) -> anyhow::Result<()> {
    let Options { minutes, seed, server } = options(words)?;
    prerequisites::ensure(workspace, Purpose::Test)?;
    let server = server.map_or_else(|| Builder::new(workspace, Profile::Optimised).server(), Ok)?;
    let release = match env::var_os(last_release::VARIABLE) {
        Some(path) => std::path::absolute(path)?,
        // Unoptimised, three nodes cannot serve the load on two cores.
        None => last_release::server(workspace, Profile::Quick)?,
    };
    for binary in [&server, &release] {
        ensure!(binary.is_file(), "{} does not exist: build it, or correct the path", binary.display());
    }

    let minutes = minutes.to_string();
    let seed = seed.map(|seed| seed.to_string());
    let release = release.to_string_lossy();
    let mut variables = vec![("SOAK_MINUTES", minutes.as_str()), (last_release::VARIABLE, &*release)];
    variables.extend(seed.as_deref().map(|seed| ("ANABRANCH_SEED", seed)));
    let tools = Builder::new(workspace, Profile::Dev);
    python::pytest_with(workspace, &tools, &server, &["tests/soak", "-s", "--tb=short"], &variables)
}

fn options(words: &[String]) -> anyhow::Result<Options> {
    let mut options = Options { minutes: MINUTES_DEFAULT, seed: None, server: None };
    for pair in words.chunks(2) {
        match pair {
            [name, value] if name == "--minutes" => {
                let minutes = value.parse().ok().filter(|minutes| (1..=MINUTES_MAX).contains(minutes));
                options.minutes =
                    minutes.with_context(|| format!("{value:?} is not a number of minutes from 1 to {MINUTES_MAX}"))?;
            }
            [name, value] if name == "--seed" => {
                options.seed = Some(value.parse().with_context(|| format!("{value:?} is not a seed"))?);
            }
            [name, value] if name == "--server" => options.server = Some(std::path::absolute(value)?),
            _ => bail!("unknown arguments {words:?}: use --minutes M, --seed N and --server PATH"),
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
    fn a_soak_lasts_two_hours_by_default_and_is_bounded() {
        assert_eq!(parse("").expect("nothing is needed"), Options { minutes: 120, seed: None, server: None });
        let all = Options { minutes: 10, seed: Some(7), server: Some("/new".into()) };
        assert_eq!(parse("--server /new --minutes 10 --seed 7").expect("all"), all);
        for line in ["--minutes", "--minutes 0", "--minutes 241", "--seed x", "--splits"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
