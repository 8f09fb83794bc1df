//! `cargo xtask release STEP`: the steps of `.github/workflows/release.yml`.

use crate::dist;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::path::Path;
use std::{env, fs};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Holds the output of each platform's `build`, in a folder named after the platform.
const PLATFORMS: &str = "target/platforms";
const SCRATCH: &str = "target/release-scratch";
const CHECKSUMS: &str = "SHA256SUMS";
/// Each Linux platform, and the name of its architecture in Debian and Docker.
const LINUX: [(&str, &str); 2] = [("linux-x86_64", "amd64"), ("linux-aarch64", "arm64")];
const MACOS: &str = "macos-arm64";

/// Builds and packages the server for this machine's platform.
///
/// # Errors
/// When the workflow's tag names another version, or the build or [`dist::dist`] fails.
pub fn build(workspace: &Workspace) -> anyhow::Result<()> {
    check_tag(&env::var("GITHUB_REF").unwrap_or_default())?;
    if cfg!(target_os = "macos") {
        return dist::dist(workspace, None);
    }
    let mut docker = workspace.command("docker");
    workspace::run(docker.args(["buildx", "build", "--file", "deploy/packages/Dockerfile", "--output", SCRATCH, "."]))?;
    let server = workspace.root().join(SCRATCH).join("anabranch").display().to_string();
    dist::dist(workspace, Some(&server))
}

/// Collects the packages of all platforms in [`dist::FOLDER`], and adds the image and the checksums.
///
/// # Errors
/// When a package is missing, or the image cannot be built.
pub fn assemble(workspace: &Workspace) -> anyhow::Result<()> {
    let out = workspace.root().join(dist::FOLDER);
    fs::create_dir_all(&out).with_context(|| format!("create {}", out.display()))?;
    for (platform, name) in packages() {
        let source = workspace.root().join(PLATFORMS).join(platform).join(&name);
        fs::copy(&source, out.join(&name)).with_context(|| {
            format!("copy {}, which `cargo xtask release build` creates on {platform}", source.display())
        })?;
    }
    build_image(workspace, &out)?;

    let checksums = workspace::stdout_of(workspace.command("sha256sum").current_dir(&out).args(files()))?;
    fs::write(out.join(CHECKSUMS), checksums).context("write the checksums")
}

/// Attaches the assembled files to a new draft release on GitHub.
///
/// # Errors
/// When a file or the version's tag is missing, or `gh` may not create releases.
pub fn draft(workspace: &Workspace) -> anyhow::Result<()> {
    let mut gh = workspace.command("gh");
    gh.current_dir(workspace.root().join(dist::FOLDER));
    gh.args(["release", "create", &format!("v{VERSION}"), "--draft", "--verify-tag"]);
    gh.args(["--title", &format!("Anabranch {VERSION}"), "--notes", "CHANGELOG.md lists the changes."]);
    workspace::run(gh.args(files()).arg(CHECKSUMS))
}

fn check_tag(reference: &str) -> anyhow::Result<()> {
    let Some(tag) = reference.strip_prefix("refs/tags/") else { return Ok(()) };
    ensure!(tag.strip_prefix('v') == Some(VERSION), "the tag {tag} does not match Cargo.toml: use v{VERSION}");
    Ok(())
}

fn build_image(workspace: &Workspace, out: &Path) -> anyhow::Result<()> {
    for (platform, architecture) in LINUX {
        let folder = workspace.root().join(SCRATCH).join(architecture);
        fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
        let mut tar = workspace.command("tar");
        tar.current_dir(folder).args(["--extract", "--strip-components=1", "--file"]);
        workspace::run(tar.arg(out.join(archive(platform))))?;
    }

    let platforms = LINUX.map(|(_, architecture)| format!("linux/{architecture}")).join(",");
    let mut docker = workspace.command("docker");
    docker.args(["buildx", "build", "--file", "deploy/Dockerfile", "--build-arg", "BINARY=archives"]);
    docker.args(["--platform", &platforms, "--tag", &format!("anabranch:{VERSION}")]);
    workspace::run(docker.args(["--output", &format!("type=oci,dest={}/{}", dist::FOLDER, image()), SCRATCH]))
}

/// The files of `deploy/packages/build`, each with the platform that supplies it.
fn packages() -> Vec<(&'static str, String)> {
    let chart = (LINUX[0].0, format!("anabranch-{VERSION}.tgz"));
    let mut packages = vec![chart, (MACOS, archive(MACOS))];
    for (platform, architecture) in LINUX {
        packages.push((platform, archive(platform)));
        packages.push((platform, format!("anabranch_{}_{architecture}.deb", VERSION.replacen('-', "~", 1))));
    }
    packages
}

fn files() -> impl Iterator<Item = String> {
    packages().into_iter().map(|(_, name)| name).chain([image()])
}

fn archive(platform: &str) -> String {
    format!("anabranch-{VERSION}-{platform}.tar.gz")
}

fn image() -> String {
    format!("anabranch-{VERSION}-image.tar")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;

    const WORKFLOW: &str = include_str!("../../../../.github/workflows/release.yml");

    #[test]
    fn only_the_tag_of_another_version_is_rejected() {
        for reference in ["", "refs/heads/main", &format!("refs/tags/v{VERSION}")] {
            check_tag(reference).unwrap();
        }
        assert!(check_tag("refs/tags/v0.0.1").unwrap_err().to_string().contains(VERSION));
    }

    #[test]
    fn the_workflow_builds_every_platform_and_runs_the_steps_in_order() {
        for (platform, _) in packages() {
            assert!(WORKFLOW.contains(&format!("platform: {platform},")), "{platform}");
        }
        let lines = WORKFLOW.lines().filter_map(|line| line.split_once("run: cargo xtask "));
        let steps: Vec<Command> =
            lines.map(|(_, words)| Command::parse(words.split(' ').map(str::to_owned)).unwrap()).collect();
        assert_eq!(steps, [Command::ReleaseBuild, Command::ReleaseAssemble, Command::ReleaseDraft]);
    }
}
