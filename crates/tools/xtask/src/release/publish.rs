//! `cargo xtask release publish DIR REPOSITORY`: pushes the image and the chart of a release to a container registry.
//!
//! A published version never changes. A repeated run pushes only what is missing, and fails if the rest differs.

use super::{chart, image, listed_files};
use crate::workspace::{self, Workspace, works};
use anyhow::{Context, ensure};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

const USER_VARIABLE: &str = "REGISTRY_USER";
const PASSWORD_VARIABLE: &str = "REGISTRY_PASSWORD";
/// The line of the chart's `values.yaml` that names the image.
const IMAGE_VALUE: &str = "\n  repository: anabranch\n";
/// How skopeo and Helm report that a registry lacks a version, or the whole repository.
const ABSENT: [&str; 3] = ["manifest unknown", "name unknown", ": not found"];

/// Pushes the image in `folder` as `REPOSITORY:VERSION`, and the chart to `REPOSITORY/charts`.
///
/// # Errors
/// When a file is missing or corrupt, the registry rejects a request, or it has other content under this version.
pub fn publish(workspace: &Workspace, folder: &str, repository: &str) -> anyhow::Result<()> {
    // GitHub permits upper case in the names of owners and repositories, and registries do not.
    let repository = repository.to_lowercase();
    let host = host_of(&repository)?;
    for (program, argument) in [("skopeo", "--version"), ("helm", "version")] {
        ensure!(works(workspace.command(program).arg(argument)), "{program} is not on the PATH: install it");
    }
    let folder = fs::canonicalize(folder).with_context(|| format!("find the directory {folder}"))?;
    let version = checked_version(workspace, &folder)?;

    let scratch = Scratch::create()?;
    let mut publisher = Publisher { workspace, folder, version, repository: &repository, scratch, login: None };
    publisher.log_in(host)?;
    // The chart comes second, so that it never names a missing image.
    publisher.push_image()?;
    publisher.push_chart()?;
    publisher.move_latest()
}

/// Without a host, skopeo would choose a public registry.
fn host_of(repository: &str) -> anyhow::Result<&str> {
    let (host, path) = repository.split_once('/').unwrap_or_default();
    let is_host = host.contains(['.', ':']) || host == "localhost";
    let is_path = path.split('/').all(|part| !part.is_empty() && !part.contains([':', '@']));
    ensure!(is_host && is_path, "{repository:?} is not a repository: use HOST/NAME, without a scheme or a tag");
    Ok(host)
}

/// The version of the release in `folder`, if its image and chart match their checksums.
fn checked_version(workspace: &Workspace, folder: &Path) -> anyhow::Result<String> {
    let files = listed_files(folder)?;
    let version = files.iter().find_map(|(name, _)| name.strip_prefix("anabranch-")?.strip_suffix("-image.tar"));
    let version = version.context("the checksums list no image: use the files of `cargo xtask release assemble`")?;

    for name in [image(version), chart(version)] {
        let line = workspace::stdout_of(workspace.command("sha256sum").current_dir(folder).arg(&name))?;
        let is_intact = files.iter().any(|(listed, checksum)| *listed == name && line.starts_with(checksum));
        ensure!(is_intact, "{name} does not match its checksum: download it again");
    }
    Ok(version.to_owned())
}

struct Publisher<'a> {
    workspace: &'a Workspace,
    /// Holds the files of the release.
    folder: PathBuf,
    version: String,
    repository: &'a str,
    scratch: Scratch,
    /// A file of credentials, in the format that skopeo and Helm share. Without it, each uses the user's own.
    login: Option<PathBuf>,
}

impl Publisher<'_> {
    fn log_in(&mut self, host: &str) -> anyhow::Result<()> {
        let Ok(user) = env::var(USER_VARIABLE) else { return Ok(()) };
        let password = env::var(PASSWORD_VARIABLE).unwrap_or_default();
        ensure!(!password.is_empty(), "{USER_VARIABLE} is set, so set {PASSWORD_VARIABLE} too");
        self.login = Some(self.scratch.0.join("login.json"));

        let mut skopeo = self.skopeo();
        skopeo.args(["login", "--username", &user, "--password-stdin", host]);
        let mut login = skopeo.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
        login.stdin.take().context("skopeo has no stdin")?.write_all(password.as_bytes())?;
        let status = login.wait()?;
        ensure!(status.success(), "cannot log in to {host} as {user}: check {USER_VARIABLE} and {PASSWORD_VARIABLE}");
        Ok(())
    }

    fn push_image(&self) -> anyhow::Result<()> {
        let name = format!("{}:{}", self.repository, self.version);
        let pushed = format!("docker://{name}");
        let archive = format!("oci-archive:{}", image(&self.version));
        let inspect = |image: &str| {
            let mut skopeo = self.skopeo();
            skopeo.args(["inspect", "--raw", image]);
            skopeo
        };
        if !is_published(&mut inspect(&pushed), &name)? {
            self.copy_image(&archive, &pushed)?;
        }

        // The index has the digests of all other parts.
        let is_ours = workspace::stdout_of(&mut inspect(&pushed))? == workspace::stdout_of(&mut inspect(&archive))?;
        ensure!(is_ours, "the registry has another image as {name}: delete it there, or release a new version");
        println!("{name}");
        Ok(())
    }

    fn push_chart(&self) -> anyhow::Result<()> {
        let charts = format!("oci://{}/charts", self.repository);
        let name = format!("{charts}/anabranch");
        let pull = || {
            let mut helm = self.tool("helm");
            helm.args(["pull", &name, "--version", &self.version, "--destination"]).arg(&self.scratch.0);
            helm
        };
        let package = self.package_chart()?;
        let ours = self.unpack(&package, "ours")?;
        if !is_published(&mut pull(), &name)? {
            workspace::run(self.tool("helm").arg("push").arg(&package).arg(&charts).stdout(std::io::stderr()))?;
            workspace::run(pull().stdout(std::io::stderr()))?;
        }

        // Compare the contents, because a package also holds the time of its creation.
        let pulled = self.unpack(&self.scratch.0.join(chart(&self.version)), "pulled")?;
        ensure!(
            works(self.workspace.command("diff").arg("-r").arg(ours).arg(pulled)),
            "the registry has another chart as {name}:{}: delete it there, or release a new version",
            self.version
        );
        println!("{name}:{}", self.version);
        Ok(())
    }

    /// Packages the release's chart again, with the pushed image as its default.
    fn package_chart(&self) -> anyhow::Result<PathBuf> {
        let source = self.unpack(&self.folder.join(chart(&self.version)), "source")?;
        let path = source.join("values.yaml");
        let values = fs::read_to_string(&path).context("read the chart's values.yaml")?;
        ensure!(values.matches(IMAGE_VALUE).count() == 1, "the chart's values.yaml must have {IMAGE_VALUE:?} once");
        fs::write(path, values.replace(IMAGE_VALUE, &format!("\n  repository: {}\n", self.repository)))?;

        let out = self.scratch.0.join("package");
        let mut helm = self.tool("helm");
        workspace::run(helm.arg("package").arg(source).arg("--destination").arg(&out).stdout(Stdio::null()))?;
        Ok(out.join(chart(&self.version)))
    }

    /// Returns the chart's directory.
    fn unpack(&self, package: &Path, name: &str) -> anyhow::Result<PathBuf> {
        let folder = self.scratch.0.join(name);
        fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
        workspace::run(self.workspace.command("tar").current_dir(&folder).args(["--extract", "--file"]).arg(package))?;
        Ok(folder.join("anabranch"))
    }

    /// `latest` follows the highest version, so neither a pre-release nor a fix for an older release moves it.
    fn move_latest(&self) -> anyhow::Result<()> {
        let Some(ours) = release_number(&self.version) else { return Ok(()) };
        let repository = format!("docker://{}", self.repository);
        let listing = workspace::stdout_of(self.skopeo().args(["list-tags", &repository]))?;
        let listing: serde_json::Value = serde_json::from_str(&listing).context("read the registry's tags")?;
        let tags = listing["Tags"].as_array().context("the registry lists no tags")?;
        if tags.iter().filter_map(|tag| release_number(tag.as_str()?)).any(|other| other > ours) {
            return Ok(());
        }

        self.copy_image(&format!("{repository}:{}", self.version), &format!("{repository}:latest"))?;
        println!("{}:latest", self.repository);
        Ok(())
    }

    fn copy_image(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let mut skopeo = self.skopeo();
        // Our image has no signature for a policy to check, and without this flag skopeo requires a policy file.
        skopeo.args(["--insecure-policy", "copy", "--all", "--preserve-digests", "--retry-times", "3", from, to]);
        workspace::run(skopeo.stdout(std::io::stderr()))
            .with_context(|| format!("push {to}, which needs write access for {USER_VARIABLE} or for your own login"))
    }

    /// Runs in the release's folder, because skopeo would split an archive's path at a colon.
    fn skopeo(&self) -> Command {
        let mut skopeo = self.tool("skopeo");
        skopeo.current_dir(&self.folder);
        skopeo
    }

    fn tool(&self, program: &str) -> Command {
        let mut command = self.workspace.command(program);
        command.env_remove(PASSWORD_VARIABLE);
        if let Some(login) = &self.login {
            command.env("REGISTRY_AUTH_FILE", login).env("HELM_REGISTRY_CONFIG", login);
        }
        command
    }
}

/// Runs a command that fetches `name`. Any other error than its absence must not lead to a push, which could replace it.
fn is_published(fetch: &mut Command, name: &str) -> anyhow::Result<bool> {
    let output = fetch.stdin(Stdio::null()).output().with_context(|| format!("start {}", workspace::spelled(fetch)))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success() || ABSENT.iter().any(|text| error.contains(text)),
        "cannot check whether {name} exists, so it was not pushed. Publishing needs write access for {USER_VARIABLE} or \
         for your own login: {}",
        error.trim()
    );
    Ok(output.status.success())
}

/// `None` for a pre-release, and for a tag that is no version.
fn release_number(tag: &str) -> Option<[u64; 3]> {
    let numbers: Option<Vec<u64>> = tag.split('.').map(|part| part.parse().ok()).collect();
    numbers?.try_into().ok()
}

/// A directory that only this user can read. Dropping it deletes the credentials in it.
struct Scratch(PathBuf);

impl Scratch {
    fn create() -> anyhow::Result<Scratch> {
        let path = std::path::absolute(env::temp_dir())?.join(format!("anabranch-publish-{}", std::process::id()));
        fs::DirBuilder::new().mode(0o700).create(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Scratch(path))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            eprintln!("   cannot remove {}: {error}", self.0.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_needs_a_host_and_has_no_scheme_or_tag() {
        assert_eq!(host_of("registry.example/owner/name").unwrap(), "registry.example");
        assert_eq!(host_of("localhost:5000/name").unwrap(), "localhost:5000");
        for text in ["name", "owner/name", "/owner/name", "a.example/", "oci://a.example/name", "a.example/name:1"] {
            assert!(host_of(text).unwrap_err().to_string().contains("HOST/NAME"), "{text}");
        }
    }

    #[test]
    fn the_chart_has_the_line_that_names_the_image() {
        assert_eq!(include_str!("../../../../../helm/anabranch/values.yaml").matches(IMAGE_VALUE).count(), 1);
    }
}
