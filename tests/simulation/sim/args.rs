//! The simulator's command line.

use crate::crashes::Role;
use anabranch_runtime::planted::Bug;
use anyhow::{Context, bail, ensure};
use std::ops::RangeInclusive;

/// Printed for `--help` and on a usage error.
pub const USAGE: &str = "\
usage: sim --seed N [--trace FILE] [--history FILE] [--plan] [--no-faults | --moves | --crashes ROLE]
           [--planted BUG]
       sim --seeds A..B
       sim [--full] [PART OF A CHECK'S NAME]";

#[derive(Debug)]
pub enum Task {
    /// Run one seed in this process.
    One(OneRun),
    /// Run each seed in a child process.
    Many(RangeInclusive<u64>),
    /// Run the checks of the fast or full test tier whose names contain `filter`.
    Checks { filter: String, full: bool },
}

/// The options for running one seed.
#[derive(Debug, Default)]
pub struct OneRun {
    pub seed: u64,
    /// The file for the full event trace.
    pub trace: Option<String>,
    /// The file for the client history, in the format of `tests/checker`.
    pub history: Option<String>,
    /// Print the plan and exit.
    pub only_plan: bool,
    /// Inject no faults.
    pub no_faults: bool,
    /// Two nodes join and two others leave, regardless of the seed.
    pub moves: bool,
    /// Inject only crashes of this role, one at each step of a reshard.
    pub crashes: Option<Role>,
    /// A deliberate bug to enable.
    pub planted: Option<Bug>,
}

impl Task {
    /// Parses the arguments. When running checks, unknown flags are ignored, because `cargo test` passes the same flags
    /// to every test binary.
    ///
    /// # Errors
    /// An option is invalid.
    pub fn of(words: impl Iterator<Item = String>) -> anyhow::Result<Task> {
        let (mut one, mut is_one, mut filter) = (OneRun::default(), false, String::new());
        let (mut range, mut full, mut foreign) = (None, false, Vec::new());
        let mut words = words.peekable();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--seed" => {
                    one.seed = seed(&words.next().context("--seed takes a number")?)?;
                    is_one = true;
                }
                "--seeds" => range = Some(seeds(&words.next().context("--seeds takes a range")?)?),
                "--trace" => one.trace = Some(words.next().context("--trace takes a file")?),
                "--history" => one.history = Some(words.next().context("--history takes a file")?),
                "--full" => full = true,
                "--plan" => one.only_plan = true,
                "--no-faults" => one.no_faults = true,
                "--moves" => one.moves = true,
                "--crashes" => one.crashes = Some(role(&words.next().context("--crashes takes the name of a role")?)?),
                "--planted" => one.planted = Some(bug(&words.next().context("--planted takes the name of a bug")?)?),
                "--help" => bail!("{USAGE}"),
                other if other.starts_with('-') => foreign.push(other.to_owned()),
                other => {
                    other.clone_into(&mut filter);
                    foreign.push(other.to_owned());
                }
            }
        }
        let is_misspelt = |word: &String| word.starts_with("--seed");
        if let Some(word) = foreign.iter().find(|word| is_one || range.is_some() || is_misspelt(word)) {
            bail!("unexpected argument {word:?}\n{USAGE}");
        }
        match range {
            Some(_)
                if is_one
                    || one.planted.is_some()
                    || one.no_faults
                    || one.moves
                    || one.crashes.is_some()
                    || one.only_plan
                    || one.trace.is_some()
                    || one.history.is_some() =>
            {
                bail!("--seeds cannot be combined with other options\n{USAGE}")
            }
            Some(range) => Ok(Task::Many(range)),
            None if is_one => Ok(Task::One(one)),
            None => Ok(Task::Checks { filter, full }),
        }
    }
}

fn bug(name: &str) -> anyhow::Result<Bug> {
    let known = Bug::ALL.into_iter().find(|bug| format!("{bug:?}") == name);
    known.with_context(|| format!("{name:?} is not one of {:?}", Bug::ALL))
}

fn role(name: &str) -> anyhow::Result<Role> {
    let known = Role::ALL.into_iter().find(|role| format!("{role:?}") == name);
    known.with_context(|| format!("{name:?} is not one of {:?}", Role::ALL))
}

fn seed(text: &str) -> anyhow::Result<u64> {
    text.parse().with_context(|| format!("{text:?} is not a seed"))
}

fn seeds(text: &str) -> anyhow::Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once("..").with_context(|| format!("{text:?} is not a range such as 1..500"))?;
    let range = seed(first)?..=seed(last)?;
    ensure!(!range.is_empty(), "{text} has no seeds");
    Ok(range)
}
