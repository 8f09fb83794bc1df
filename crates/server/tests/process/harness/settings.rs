//! Test sizes: small by default, and full under `cargo xtask show`.

use std::io::Write;

/// Returns the number in the environment variable `name`, or `otherwise` if it is not set.
///
/// # Panics
/// If the variable is not a number. A long-running test must not silently run at the wrong size.
pub fn number(name: &str, otherwise: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")),
        Err(_) => otherwise,
    }
}

/// Prints a line that is visible even if the test passes.
pub fn report(line: &str) {
    // Write directly, because the test harness captures the print macros.
    writeln!(std::io::stderr(), "   {line}").expect("stderr is open");
}
