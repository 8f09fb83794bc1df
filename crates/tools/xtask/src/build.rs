//! Cargo profiles, their target directories, and `cargo xtask build [--release]`.

use crate::conda;
use crate::prerequisites::{self, Purpose};
use crate::workspace::{self, Workspace};
use anyhow::ensure;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The workspace of the simulator, the fuzzers and the load generator.
pub const TOOLING: &str = "tests/tooling";

/// Selects the tests' features of the dependencies, but not those of our crates.
const TEST_FEATURES: [&str; 3] = ["--workspace", "--features", "xtask/test-features"];

/// A profile of the root `Cargo.toml`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Unoptimised. Used by lints and the fast test tier.
    Dev,
    /// Optimised on the paths of puts and reads. Used by `run`.
    Quick,
    /// Optimised, with assertions. Used by `build` and the full test tier.
    Optimised,
    /// Shipped and benchmarked. Always links the bundled RocksDB statically.
    Release,
}

/// Runs cargo for one profile, against the prebuilt RocksDB where that is available.
pub struct Builder<'a> {
    workspace: &'a Workspace,
    profile: Profile,
    /// The directory of the prebuilt library.
    rocksdb: Option<PathBuf>,
    target: PathBuf,
}

impl<'a> Builder<'a> {
    /// Installs the prebuilt RocksDB if it can. Builds against it get their own target directory, because switching
    /// between the two libraries in one directory would compile the bundled one again.
    pub fn new(workspace: &'a Workspace, profile: Profile) -> Builder<'a> {
        let rocksdb = if profile == Profile::Release { None } else { conda::rocksdb(workspace) };
        let target = if rocksdb.is_some() { workspace.target().join("prebuilt") } else { workspace.target().into() };
        Builder { workspace, profile, rocksdb, target }
    }

    /// Cargo in the main workspace.
    pub fn cargo(&self) -> Command {
        self.cargo_with(&self.target, &[])
    }

    /// Cargo in another checkout. It reuses the compiled dependencies, and writes its programs below `source/target`.
    pub fn cargo_in(&self, source: &Path) -> Command {
        let mut cargo = self.sharing_cargo(&source.join("target"));
        cargo.current_dir(source);
        cargo
    }

    /// Cargo that writes only its programs below `programs`.
    fn sharing_cargo(&self, programs: &Path) -> Command {
        let mut cargo = self.cargo_with(programs, &[]);
        let shared = env::var_os("CARGO_BUILD_BUILD_DIR").unwrap_or_else(|| self.target.clone().into());
        cargo.env("CARGO_BUILD_BUILD_DIR", shared);
        cargo
    }

    pub fn tooling_cargo(&self) -> Command {
        let mut cargo = self.cargo_with(&self.target.join("tooling"), &["--cfg", "tokio_unstable"]);
        cargo.current_dir(self.workspace.root().join(TOOLING));
        cargo
    }

    fn cargo_with(&self, target: &Path, flags: &[&str]) -> Command {
        let mut cargo = self.workspace.command("cargo");
        cargo.env("CARGO_TARGET_DIR", target);
        let inherited = env::var("RUSTFLAGS").unwrap_or_default();
        let mut flags: Vec<String> =
            inherited.split_whitespace().chain(flags.iter().copied()).map(Into::into).collect();
        if let Some(library) = &self.rocksdb {
            cargo.env("ROCKSDB_LIB_DIR", library);
            // The library also needs the libstdc++ of its own prefix at run time.
            flags.push(format!("-Clink-arg=-Wl,-rpath,{}", library.display()));
        }
        if !flags.is_empty() {
            cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
        }
        cargo
    }

    /// The path of a program of the main workspace, built or not.
    pub fn program(&self, name: &str) -> PathBuf {
        self.programs().join(self.profile.folder()).join(name)
    }

    /// Separates the programs of profiles that share a folder.
    fn programs(&self) -> PathBuf {
        match self.profile {
            Profile::Dev | Profile::Release => self.target.clone(),
            profile => self.target.join("programs").join(profile.name()),
        }
    }

    /// The path of a program of the [`TOOLING`] workspace, built or not.
    pub fn tooling_program(&self, name: &str) -> PathBuf {
        self.target.join("tooling").join(self.profile.folder()).join(name)
    }

    /// Builds the server and returns its path. Only the dev build has the test features of our crates.
    ///
    /// # Errors
    /// When the build fails.
    pub fn server(&self) -> anyhow::Result<PathBuf> {
        self.announce_rocksdb();
        self.build(&["--bin", "anabranch"])?;
        let binary = self.program("anabranch");
        ensure!(binary.is_file(), "the build did not produce {}", binary.display());
        Ok(binary)
    }

    /// Builds `targets`. The dev profile builds everything with the tests, so that no crate compiles twice.
    ///
    /// # Errors
    /// When the build fails.
    pub fn build(&self, targets: &[&str]) -> anyhow::Result<()> {
        let mut cargo = self.sharing_cargo(&self.programs());
        match self.profile {
            Profile::Dev => cargo.args(["build", "--workspace", "--bins", "--tests"]),
            Profile::Release => cargo.args(["build", "--release"]).args(targets),
            // Cargo shares artifacts only within a profile's folder, and only `test` uses the folder of `dev`.
            profile => cargo
                .env("CARGO_PROFILE_TEST_INHERITS", profile.name())
                .args(["build", "--profile", "test"])
                .args(TEST_FEATURES)
                .args(targets),
        };
        workspace::run(&mut cargo)
    }

    /// Explains the long wait before the bundled RocksDB is compiled.
    pub fn announce_rocksdb(&self) {
        let scripts = self.target.join(self.profile.folder()).join("build");
        let mut outputs = scripts.read_dir().into_iter().flatten().flatten();
        if self.rocksdb.is_none() && !outputs.any(|entry| entry.path().join("out/librocksdb.a").is_file()) {
            eprintln!("   compiling RocksDB first: about 15 minutes on two cores");
        }
    }
}

impl Profile {
    fn folder(self) -> &'static str {
        if self == Profile::Release { "release" } else { "debug" }
    }

    fn name(self) -> &'static str {
        match self {
            Profile::Dev => "dev",
            Profile::Quick => "quick",
            Profile::Optimised => "optimised",
            Profile::Release => "release",
        }
    }
}

/// Builds the server and prints its path as the last line of stdout.
///
/// # Errors
/// When a prerequisite is missing or the build fails.
pub fn build(workspace: &Workspace, release: bool) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Build)?;
    let profile = if release { Profile::Release } else { Profile::Optimised };
    println!("{}", Builder::new(workspace, profile).server()?.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Each third-party package with its features.
    fn dependencies(edges: &str, selection: &[&str]) -> BTreeSet<String> {
        let mut cargo = Workspace::find().unwrap().cargo();
        cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} [{f}]", "--edges", edges]);
        let tree = workspace::stdout_of(cargo.args(selection)).unwrap();
        tree.lines().filter(|line| line.ends_with(']') && !line.contains("(/")).map(Into::into).collect()
    }

    #[test]
    fn optimised_builds_and_tests_give_the_dependencies_the_same_features() {
        let optimised = dependencies("no-dev", &TEST_FEATURES);
        let tested = dependencies("normal,build,dev", &["--workspace"]);
        assert!(optimised.iter().any(|line| line.starts_with("librocksdb-sys ")), "{optimised:?}");

        let compiled_twice: Vec<_> = optimised.difference(&tested).collect();
        assert!(compiled_twice.is_empty(), "extend xtask's feature `test-features`: {compiled_twice:?}");
    }

    #[test]
    fn none_of_our_crates_inherits_the_level_of_the_dependencies() {
        let workspace = Workspace::find().unwrap();
        let manifest = std::fs::read_to_string(workspace.root().join("Cargo.toml")).unwrap();
        let table = manifest.split("\n[").find(|table| table.starts_with("profile.dev.package]")).unwrap();
        for name in crate::packages::read(&workspace).unwrap().keys() {
            assert!(table.contains(&format!("\n{name}.opt-level = ")), "list {name} in [profile.dev.package]");
        }
    }
}
