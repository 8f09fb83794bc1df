//! `cargo xtask release STEP`: the steps of `release.yml` and `publish.yml` in `.github/workflows`.

mod publish;

pub use publish::publish;

use crate::dist;
use crate::workspace::{self, Workspace};
use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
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
/// When a package for Linux is missing, or the image cannot be built.
pub fn assemble(workspace: &Workspace) -> anyhow::Result<()> {
    let out = workspace.root().join(dist::FOLDER);
    let mut files = collect(&workspace.root().join(PLATFORMS), &out)?;
    build_image(workspace, &out)?;
    files.push(image(VERSION));

    let checksums = workspace::stdout_of(workspace.command("sha256sum").current_dir(&out).args(files))?;
    fs::write(out.join(CHECKSUMS), checksums).context("write the checksums")
}

/// Attaches the assembled files to a new draft release on GitHub.
///
/// # Errors
/// When a file or the version's tag is missing, or `gh` may not create releases.
pub fn draft(workspace: &Workspace) -> anyhow::Result<()> {
    let folder = workspace.root().join(dist::FOLDER);
    let files = listed_files(&folder)?;

    let mut gh = workspace.command("gh");
    gh.current_dir(folder);
    gh.args(["release", "create", &format!("v{VERSION}"), "--draft", "--verify-tag"]);
    gh.args(["--title", &format!("Anabranch {VERSION}"), "--notes", "CHANGELOG.md lists the changes."]);
    gh.args(VERSION.contains('-').then_some("--prerelease"));
    workspace::run(gh.args(files.iter().map(|(name, _)| name)).arg(CHECKSUMS))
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
    workspace::run(docker.args(["--output", &format!("type=oci,dest={}/{}", dist::FOLDER, image(VERSION)), SCRATCH]))
}

/// Copies the files of `deploy/packages/build` from each platform's folder to `out`, and returns their names.
fn collect(platforms: &Path, out: &Path) -> anyhow::Result<Vec<String>> {
    // Every Linux platform builds these, and they suit all.
    let mut sources = Vec::from([chart(VERSION), npm_tarball()].map(|name| platforms.join(LINUX[0].0).join(name)));
    for (platform, architecture) in LINUX {
        let folder = platforms.join(platform);
        sources.push(folder.join(archive(platform)));
        sources.push(folder.join(format!("anabranch_{}_{architecture}.deb", VERSION.replacen('-', "~", 1))));
        sources.push(wheel_in(&folder)?);
    }
    let macos = platforms.join(MACOS).join(archive(MACOS));
    if macos.is_file() {
        sources.push(macos);
    } else {
        // GitHub shows a line with this prefix in the summary of the run.
        println!("::warning::{} is missing, so this release is only for Linux", archive(MACOS));
    }

    fs::create_dir_all(out).with_context(|| format!("create {}", out.display()))?;
    let mut names = Vec::new();
    for source in sources {
        let name = asset_name(&source)?;
        fs::copy(&source, out.join(&name))
            .with_context(|| format!("copy {}, which `cargo xtask release build` creates", source.display()))?;
        names.push(name);
    }
    Ok(names)
}

/// GitHub would replace the `~` of a pre-release's `.deb`, and the file would then not match the list of checksums.
fn asset_name(package: &Path) -> anyhow::Result<String> {
    Ok(package.file_name().context("a package has a name")?.to_string_lossy().replace('~', "."))
}

/// The name of a wheel depends on the libraries that its binary needs.
fn wheel_in(folder: &Path) -> anyhow::Result<PathBuf> {
    let mut paths = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    paths
        .find(|path| path.extension().is_some_and(|ending| ending == "whl"))
        .with_context(|| format!("{} lacks the wheel that `cargo xtask release build` creates", folder.display()))
}

/// The name and the checksum of each file of the assembled release in `folder`.
fn listed_files(folder: &Path) -> anyhow::Result<Vec<(String, String)>> {
    let path = folder.join(CHECKSUMS);
    let text = fs::read_to_string(&path)
        .with_context(|| format!("read {}, which `cargo xtask release assemble` creates", path.display()))?;
    let lines = text.lines().filter_map(|line| line.split_once("  "));
    Ok(lines.map(|(checksum, name)| (name.to_owned(), checksum.to_owned())).collect())
}

fn archive(platform: &str) -> String {
    format!("anabranch-{VERSION}-{platform}.tar.gz")
}

fn chart(version: &str) -> String {
    format!("anabranch-{version}.tgz")
}

fn npm_tarball() -> String {
    format!("anabranch-client-{VERSION}.tgz")
}

fn image(version: &str) -> String {
    format!("anabranch-{version}-image.tar")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;

    const RELEASE: &str = include_str!("../../../../.github/workflows/release.yml");
    const PUBLISH: &str = include_str!("../../../../.github/workflows/publish.yml");

    #[test]
    fn only_the_tag_of_another_version_is_rejected() {
        for reference in ["", "refs/heads/main", &format!("refs/tags/v{VERSION}")] {
            check_tag(reference).unwrap();
        }
        assert!(check_tag("refs/tags/v0.0.1").unwrap_err().to_string().contains(VERSION));
    }

    #[test]
    fn a_pre_release_has_the_name_under_which_github_serves_it() {
        let name = asset_name(Path::new("linux-x86_64/anabranch_1.0.0~rc.1_amd64.deb")).unwrap();
        assert_eq!(name, "anabranch_1.0.0.rc.1_amd64.deb");
    }

    #[test]
    fn the_tarball_has_the_name_that_npm_gives_it() {
        let manifest = include_str!("../../../../clients/typescript/package.json");
        let manifest: serde_json::Value = serde_json::from_str(manifest).unwrap();
        let [name, version] = ["name", "version"].map(|field| manifest[field].as_str().unwrap());
        assert_eq!(npm_tarball(), format!("{name}-{version}.tgz"));
    }

    fn steps(workflow: &str) -> Vec<Command> {
        let lines = workflow.lines().filter_map(|line| line.split_once("run: cargo xtask "));
        lines.map(|(_, words)| Command::parse(words.split(' ').map(str::to_owned)).unwrap()).collect()
    }

    #[test]
    fn the_workflows_build_every_platform_and_run_the_steps_in_order() {
        for (platform, _) in LINUX {
            assert!(RELEASE.contains(&format!("platform: {platform},")), "{platform}");
        }
        assert!(RELEASE.contains(&format!("name: {MACOS}\n")));
        let expected = [Command::ReleaseBuild, Command::ReleaseBuild, Command::ReleaseAssemble, Command::ReleaseDraft];
        assert_eq!(steps(RELEASE), expected);
        assert!(matches!(steps(PUBLISH)[..], [Command::ReleasePublish { .. }]));
    }

    #[test]
    fn a_release_needs_every_package_for_linux_and_none_for_macos() {
        let scratch = tempfile::tempdir().unwrap();
        let platforms = scratch.path().join("platforms");
        let out = scratch.path().join("out");
        let create = |platform: &str, name: String| {
            fs::create_dir_all(platforms.join(platform)).unwrap();
            fs::write(platforms.join(platform).join(&name), platform).unwrap();
            platforms.join(platform).join(name)
        };
        let mut required = vec![create(LINUX[0].0, chart(VERSION)), create(LINUX[0].0, npm_tarball())];
        for (platform, architecture) in LINUX {
            required.push(create(platform, archive(platform)));
            required.push(create(platform, format!("anabranch_{}_{architecture}.deb", VERSION.replace('-', "~"))));
            required.push(create(platform, format!("anabranch-{architecture}.whl")));
        }
        assert_eq!(collect(&platforms, &out).unwrap().len(), required.len());

        create(MACOS, archive(MACOS));
        assert!(collect(&platforms, &out).unwrap().contains(&archive(MACOS)));
        assert_eq!(fs::read_to_string(out.join(archive(MACOS))).unwrap(), MACOS);

        for path in required {
            fs::remove_file(&path).unwrap();
            let error = collect(&platforms, &out).unwrap_err().to_string();
            assert!(error.contains(path.parent().unwrap().to_str().unwrap()), "{error}");
            fs::write(path, "").unwrap();
        }
    }
}
