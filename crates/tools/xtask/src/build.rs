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

/// A profile of the root `Cargo.toml`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// Unoptimised. Used by lints and the fast test tier.
    Dev,
    /// Optimised, with assertions. Used by `run` and the full test tier.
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
        let mut cargo = self.cargo_with(&source.join("target"), &[]);
        let shared = env::var_os("CARGO_BUILD_BUILD_DIR").unwrap_or_else(|| self.target.clone().into());
        cargo.current_dir(source).env("CARGO_BUILD_BUILD_DIR", shared);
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
        self.target.join(self.profile.folder()).join(name)
    }

    /// The path of a program of the [`TOOLING`] workspace, built or not.
    pub fn tooling_program(&self, name: &str) -> PathBuf {
        self.target.join("tooling").join(self.profile.folder()).join(name)
    }

    /// Builds the server and returns its path. Only the dev build has the features that tests add.
    ///
    /// # Errors
    /// When the build fails.
    pub fn server(&self) -> anyhow::Result<PathBuf> {
        self.announce_rocksdb();
        self.build(&["--package", "anabranch-server"])?;
        let binary = self.program("anabranch");
        ensure!(binary.is_file(), "the build did not produce {}", binary.display());
        Ok(binary)
    }

    /// Builds `packages`. The dev profile builds everything with the tests, so that no crate compiles twice.
    ///
    /// # Errors
    /// When the build fails.
    pub fn build(&self, packages: &[&str]) -> anyhow::Result<()> {
        let mut cargo = self.cargo();
        match self.profile {
            Profile::Dev => cargo.args(["build", "--workspace", "--bins", "--tests"]),
            profile => cargo.args(["build", "--profile", profile.folder()]).args(packages),
        };
        workspace::run(&mut cargo)
    }

    /// Explains the long wait before the bundled RocksDB is compiled.
    pub fn announce_rocksdb(&self) {
        let mut outputs = self.program("build").read_dir().into_iter().flatten().flatten();
        if self.rocksdb.is_none() && !outputs.any(|entry| entry.path().join("out/librocksdb.a").is_file()) {
            eprintln!("   compiling RocksDB first: about 15 minutes on two cores, once per profile");
        }
    }
}

impl Profile {
    fn folder(self) -> &'static str {
        match self {
            Profile::Dev => "debug",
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
