//! `cargo xtask test macos`: type-checks the server and xtask for macOS. It compiles no C or C++, and links nothing.

use crate::conda;
use crate::workspace::{self, Workspace};
use anyhow::Context;
use std::env::consts::ARCH;
use std::path::Path;

const TARGET: &str = "aarch64-apple-darwin";
const CONFIG: &str = ".cargo/check-macos.toml";
/// conda-forge's Rust, for an installed one that lacks the target. It can be older than the workspace's version.
const RUST_VERSION: &str = "1.96.0";

/// # Errors
/// When no standard library for the target can be installed, or the code has an error.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    let mut cargo = workspace.cargo();
    cargo.env("CARGO_TARGET_DIR", workspace.target().join("macos")).env("CARGO_INCREMENTAL", "0");
    if !has_target(workspace)? {
        let prefix = conda::rust(workspace, RUST_VERSION, TARGET).with_context(|| {
            format!("Rust lacks the macOS target: run `rustup target add {TARGET}`, or put micromamba on the PATH")
        })?;
        cargo.env("RUSTC", prefix.join("bin/rustc"));
    }
    if cfg!(target_os = "linux") {
        // RocksDB's C header needs only the standard integer types, so this machine's headers give the same bindings.
        cargo.env("BINDGEN_EXTRA_CLANG_ARGS", format!("--target={ARCH}-unknown-linux-gnu"));
    }

    cargo.args(["check", "--ignore-rust-version", "--locked", "--keep-going", "--config", CONFIG, "--target", TARGET]);
    workspace::run(cargo.args(["--bin", "anabranch", "--bin", "xtask"]))
}

pub fn has_target(workspace: &Workspace) -> anyhow::Result<bool> {
    let mut rustc = workspace.command("rustc");
    let libraries = workspace::stdout_of(rustc.args(["--print", "target-libdir", "--target", TARGET]))?;
    Ok(Path::new(libraries.trim()).is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_skips_the_locked_version_of_aws_lc() {
        let lock = include_str!("../../../../Cargo.lock");
        let line = lock.lines().skip_while(|line| *line != r#"name = "aws-lc-sys""#).nth(1).unwrap();
        let key = format!("aws_lc_{}", line.split('"').nth(1).unwrap().replace('.', "_"));
        let config = std::fs::read_to_string(Workspace::find().unwrap().root().join(CONFIG)).unwrap();
        assert!(config.contains(&key), "rename the table of AWS-LC in {CONFIG} to {key}");
    }
}
