//! Test sizes: small by default, and full under `cargo xtask show`.

use std::fs::File;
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

/// Reports that this test is skipped. `cargo xtask test` counts skips by `reason`, which must name the remedy.
pub fn skip(reason: &str, detail: &str) {
    report(&format!("skipped: {reason} ({detail})"));
    if let Some(path) = std::env::var_os("ANABRANCH_TEST_SKIPS") {
        let mut file = File::options().append(true).open(path).expect("xtask has created the file");
        // One write, because other tests append at the same time.
        file.write_all(format!("{reason}\n").as_bytes()).expect("the file can be written");
    }
}
