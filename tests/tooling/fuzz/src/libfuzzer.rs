//! Runs a target under libFuzzer. An environment variable selects it, because libFuzzer consumes the arguments.
//!
//! Without the variable, it lists the targets.
#![no_main]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is a command-line program")]

use anabranch_fuzz::{TARGETS, Target, target};
use libfuzzer_sys::fuzz_target;
use std::process::exit;
use std::sync::OnceLock;

/// The variable with the target's name.
const VARIABLE: &str = "ANABRANCH_FUZZ_TARGET";

static CHOSEN: OnceLock<&Target> = OnceLock::new();

fuzz_target!(
    init: {
        CHOSEN.get_or_init(choose);
    },
    |bytes: &[u8]| {
        (CHOSEN.get_or_init(choose).run)(bytes);
    }
);

/// Returns the selected target, or exits.
fn choose() -> &'static Target {
    let Ok(name) = std::env::var(VARIABLE) else {
        for target in TARGETS {
            println!("{}\t{}", target.name, target.what);
        }
        exit(0);
    };
    target(&name).unwrap_or_else(|| {
        eprintln!("there is no target named {name:?}");
        exit(2);
    })
}
