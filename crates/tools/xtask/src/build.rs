//! Cargo profiles, their target directories, and `cargo xtask build [--release]`.

use crate::prerequisites::{self, Purpose};
use crate::rocksdb;
use crate::workspace::{self, Workspace};
use anyhow::ensure;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The workspace of the fuzzers and the load generator.
pub const TOOLING: &str = "tests/tooling";

/// turmoil can seed Tokio only with this flag. Cargo shares no crate between builds with different flags, so all builds
/// except releases have it.
const TOKIO_UNSTABLE: [&str; 2] = ["--cfg", "tokio_unstable"];

/// Cargo shares artifacts only within a profile's folder, and only `test` uses the folder of `dev`. So the other
/// profiles are built as `test`, which inherits from the one that this variable names.
const TEST_PROFILE_VARIABLE: &str = "CARGO_PROFILE_TEST_INHERITS";

/// A profile of the root `Cargo.toml`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Mostly unoptimised. Used by `run`, lints and the fast test tier.
    Dev,
    /// Optimises the crates in which a simulation spends its time, and shares the others with `Dev`.
    Simulation,
    /// Optimised, without assertions. Used by `run --optimised`, and for the last release in the soak.
    Quick,
    /// Optimised, with assertions. Used by `build` and the full test tier.
    Optimised,
    /// Shipped and benchmarked. Always links the bundled RocksDB statically.
    Release,
}

/// Runs cargo for one profile, against the shared RocksDB where that is available.
pub struct Builder<'a> {
    workspace: &'a Workspace,
    profile: Profile,
    /// The directory of the shared library.
    rocksdb: Option<PathBuf>,
    target: PathBuf,
    /// Cargo's build directory, which all checkouts share.
    artifacts: PathBuf,
}

impl<'a> Builder<'a> {
    /// Installs or compiles the shared RocksDB if it can. Builds against it get their own target directory, because
    /// switching between the two libraries in one directory would compile the static one again.
    pub fn new(workspace: &'a Workspace, profile: Profile) -> Builder<'a> {
        let rocksdb = if profile == Profile::Release { None } else { rocksdb::library(workspace) };
        let target = if rocksdb.is_some() { workspace.target().join("prebuilt") } else { workspace.target().into() };
        let artifacts = env::var_os("CARGO_BUILD_BUILD_DIR").map_or_else(|| target.clone(), PathBuf::from);
        Builder { workspace, profile, rocksdb, target, artifacts }
    }

    /// Cargo in the main workspace.
    pub fn cargo(&self) -> Command {
        self.sharing_cargo(&self.programs())
    }

    /// Cargo for `test`, and for `build --profile test`. Both then use this builder's profile.
    pub fn test_cargo(&self) -> Command {
        let mut cargo = self.cargo();
        cargo.env(TEST_PROFILE_VARIABLE, self.profile.name());
        cargo
    }

    fn flags(&self) -> &'static [&'static str] {
        if self.profile == Profile::Release { &[] } else { &TOKIO_UNSTABLE }
    }

    /// `cargo build` in another checkout. It reuses the compiled dependencies, and writes its programs below
    /// `source/target`.
    pub fn build_in(&self, source: &Path) -> Command {
        let mut cargo = self.build_command(&source.join("target"));
        cargo.current_dir(source);
        cargo
    }

    /// Cargo that writes only its programs below `programs`.
    fn sharing_cargo(&self, programs: &Path) -> Command {
        let mut cargo = self.cargo_with(programs, self.flags());
        cargo.env("CARGO_BUILD_BUILD_DIR", &self.artifacts);
        cargo
    }

    pub fn tooling_cargo(&self) -> Command {
        let mut cargo = self.cargo_with(&self.checkout_folder().join("tooling"), &[]);
        cargo.env("CARGO_BUILD_BUILD_DIR", self.target.join("tooling"));
        cargo.current_dir(self.workspace.root().join(TOOLING));
        cargo
    }

    fn cargo_with(&self, target: &Path, flags: &[&str]) -> Command {
        let mut cargo = self.workspace.cargo();
        cargo.env("CARGO_TARGET_DIR", target);
        // Incremental state makes a first build much slower, and takes gigabytes.
        let is_unoptimised = matches!(self.profile, Profile::Dev | Profile::Simulation);
        let incremental = env::var_os("CARGO_INCREMENTAL").filter(|_| is_unoptimised);
        cargo.env("CARGO_INCREMENTAL", incremental.unwrap_or_else(|| "0".into()));

        let inherited = env::var("RUSTFLAGS").unwrap_or_default();
        let mut flags: Vec<String> =
            inherited.split_whitespace().chain(flags.iter().copied()).map(Into::into).collect();
        if let Some(library) = &self.rocksdb {
            cargo.env("ROCKSDB_LIB_DIR", library);
            // The prebuilt library also needs the libstdc++ of its own prefix at run time.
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
        self.checkout_folder().join(self.profile.name())
    }

    /// A program's name has no hash, so each checkout needs a folder for its own.
    fn checkout_folder(&self) -> PathBuf {
        self.target.join("programs").join(self.workspace.checkout_name())
    }

    /// The path of a program of the [`TOOLING`] workspace, built or not.
    pub fn tooling_program(&self, name: &str) -> PathBuf {
        self.checkout_folder().join("tooling").join(self.profile.folder()).join(name)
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

    /// Builds `targets`.
    ///
    /// # Errors
    /// When the build fails.
    pub fn build(&self, targets: &[&str]) -> anyhow::Result<()> {
        workspace::run(self.build_command(&self.programs()).args(targets))
    }

    fn build_command(&self, programs: &Path) -> Command {
        let mut cargo = self.sharing_cargo(programs);
        cargo.arg("build");
        match self.profile {
            // An example selects the dev-dependencies. All crates then get the features that the tests need, and none
            // is compiled twice.
            Profile::Dev => cargo.args(["--workspace", "--examples"]),
            Profile::Release => cargo.arg("--release"),
            _ => cargo.env(TEST_PROFILE_VARIABLE, self.profile.name()).args(["--workspace", "--profile", "test"]),
        };
        cargo
    }

    /// Explains the long wait before Cargo compiles RocksDB.
    pub fn announce_rocksdb(&self) {
        let scripts = self.target.join(self.profile.folder()).join("build/anabranch-store");
        let mut outputs = scripts.read_dir().into_iter().flatten().flatten();
        if self.rocksdb.is_none() && !outputs.any(|entry| entry.path().join("out/rocksdb/librocksdb.a").is_file()) {
            eprintln!("   this build also compiles RocksDB, which takes about 5 minutes on two cores");
        }
    }
}

impl Profile {
    pub fn folder(self) -> &'static str {
        if self == Profile::Release { "release" } else { "debug" }
    }

    pub fn name(self) -> &'static str {
        match self {
            Profile::Dev => "dev",
            Profile::Simulation => "simulation",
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
mod tests;
