//! `cargo xtask test [rust|aws|chaos|clients]`: every test, or one part.

use crate::build::{self, Profile};
use crate::house::{self, House};
use crate::steps::Steps;
use crate::{aws_clients, chaos, prerequisites};

/// A part of the tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Every crate's own tests and the tests above the crates.
    Rust,
    /// The AWS SDK for Python and the AWS CLI against the real binary.
    Aws,
    /// Three real nodes under faults.
    Chaos,
    /// The examples and the programs of other languages' SDKs against the real binary.
    Clients,
}

/// Runs `part`, or all of them.
///
/// # Errors
/// Names the parts that failed.
pub fn test(house: &House, part: Option<Part>) -> anyhow::Result<()> {
    prerequisites::ensure_all(house)?;
    let mut steps = Steps::of("test");
    if part.is_none_or(|part| part == Part::Rust) {
        steps.run("rust", "run the failed test alone: cargo test -p CRATE NAME", || {
            // The tests of the process start this binary.
            let binary = build::binary(house, Profile::Optimised)?;
            let mut cargo = house.cargo();
            house::run(cargo.args(["test", "--workspace", "--no-fail-fast"]).env("ANABRANCH_BIN", binary))
        });
    }
    if part.is_none_or(|part| part == Part::Aws) && steps.all_passed() {
        steps.run("aws clients", "run one alone: cargo xtask test aws; the server's stderr is above", || {
            aws_clients::test(house)
        });
    }
    if part.is_none_or(|part| part == Part::Chaos) && steps.all_passed() {
        steps.run("chaos", "draw the same again: ANABRANCH_SEED=<the seed above> cargo xtask test chaos", || {
            chaos::test(house)
        });
    }
    if part.is_none_or(|part| part == Part::Clients) && steps.all_passed() {
        steps.run(
            "clients",
            "run one alone: cargo xtask test clients; what it told and the server's stderr are above",
            || aws_clients::test_projects(house),
        );
    }
    steps.finish()
}
