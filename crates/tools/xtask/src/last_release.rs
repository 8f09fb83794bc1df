//! The server of the last release, which the upgrade tests start from. It is built from the git history, once for
//! each profile.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::workspace::{self, Workspace, works};
use anyhow::{Context, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Names the binary for the tests. Without it, a test runs `cargo xtask build --last-release`.
pub const VARIABLE: &str = "ANABRANCH_TEST_RELEASE_BIN";
/// Version 0.7.0.
const COMMIT: &str = "6388744ce9a47f5ce9a8f28352965461e58a6b6a";

/// Returns the path of the cached binary, after building it if necessary.
///
/// # Errors
/// When the commit cannot be fetched, or the build fails.
pub fn server(workspace: &Workspace, profile: Profile) -> anyhow::Result<PathBuf> {
    let folder = workspace.target().join("releases").join(COMMIT).join(profile.name());
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    // Several checkouts can share the target directory.
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    let binary = folder.join("anabranch");
    if works(workspace.command(&binary).arg("--version")) {
        return Ok(binary);
    }
    eprintln!("   building the last release ({COMMIT:.8}), once");
    prerequisites::ensure(workspace, Purpose::Build)?;
    let source = folder.join("source");
    check_out(workspace, &source)?;
    copy_profiles(workspace, &source.join("Cargo.toml"))?;
    let mut cargo = Builder::new(workspace, profile).build_in(&source);
    // The release's crates must not be taken for those of this checkout, which may have the same version.
    cargo.env_remove(workspace::WRAPPER_VARIABLE).env("CARGO_INCREMENTAL", "0");
    // Nor for those of a checkout that is older than the wrapper. The dependencies have a fixed value.
    cargo.env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "4");
    workspace::run(cargo.args(["--locked", "--bin", "anabranch"]))?;
    let built = source.join("target").join(profile.folder()).join("anabranch");
    fs::rename(built, &binary).context("keep the release's binary")?;
    fs::remove_dir_all(&source).with_context(|| format!("remove {}", source.display()))?;
    Ok(binary)
}

/// Replaces the profiles at the end of `manifest` with ours, with which the dependencies were compiled.
fn copy_profiles(workspace: &Workspace, manifest: &Path) -> anyhow::Result<()> {
    let released = fs::read_to_string(manifest)?;
    let ours = fs::read_to_string(workspace.root().join("Cargo.toml"))?;
    let start = |text: &str| text.find("\n[profile.").context("Cargo.toml has no profile");
    Ok(fs::write(manifest, [&released[..start(&released)?], &ours[start(&ours)?..]].concat())?)
}

/// Fetches the commit from this repository or, because a shallow clone lacks it, from its origin.
fn check_out(workspace: &Workspace, source: &Path) -> anyhow::Result<()> {
    workspace::run(workspace.command("git").args(["init", "--quiet"]).arg(source))?;
    let git = || {
        let mut git = workspace.command("git");
        git.current_dir(source);
        git
    };
    let fetch = |repository: &Path| works(git().args(["fetch", "--depth", "1"]).arg(repository).arg(COMMIT));
    let origin = workspace::stdout_of(workspace.command("git").args(["config", "remote.origin.url"]));
    ensure!(
        fetch(workspace.root()) || origin.is_ok_and(|origin| fetch(Path::new(origin.trim()))),
        "cannot fetch the last release ({COMMIT:.8}) from this repository or its origin: run `git fetch --unshallow` \
         in your checkout, or set {VARIABLE} to that release's binary"
    );
    workspace::run(git().args(["checkout", "--quiet", "--force", COMMIT]))
}
