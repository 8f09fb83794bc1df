//! Where the workspace and its target directory are, and how commands are started in them.

use anyhow::{Context, bail, ensure};
use std::env;
use std::ffi::OsString;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// ccache's compiler wrappers. They are selected through PATH, which build scripts do not watch, so installing ccache
/// causes no rebuild.
const CCACHE_COMPILERS: &str = "/usr/lib/ccache";
/// Makes Cargo compile xtask again for another checkout (`.cargo/config.toml`).
const _: Option<&str> = option_env!("XTASK_CHECKOUT");
/// Cargo runs this program for the crates of the workspace, and names their artifacts by its path.
pub const WRAPPER_VARIABLE: &str = "RUSTC_WORKSPACE_WRAPPER";

/// The workspace's directory and the target directory of every inner cargo.
pub struct Workspace {
    root: PathBuf,
    target: PathBuf,
}

impl Workspace {
    /// Finds the workspace that this xtask belongs to.
    ///
    /// # Errors
    /// When neither CARGO_TARGET_DIR nor HOME is set.
    pub fn find() -> anyhow::Result<Workspace> {
        let manifest = env::var_os("CARGO_MANIFEST_DIR").context("run this as `cargo xtask`")?;
        let root = Path::new(&manifest).ancestors().nth(3).context("xtask is three levels below the root")?;
        let target = match env::var_os("CARGO_TARGET_DIR") {
            Some(target) if !target.is_empty() => env::current_dir()?.join(target),
            _ => PathBuf::from(env::var_os("HOME").context("set CARGO_TARGET_DIR or HOME")?)
                .join(".cache/anabranch/target"),
        };
        Ok(Workspace::at(root.to_owned(), target))
    }

    pub fn at(root: PathBuf, target: PathBuf) -> Workspace {
        Workspace { root, target }
    }

    /// A folder name that distinguishes this checkout from the others that share its target directory.
    pub fn checkout_name(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.root.hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Where inner cargos build.
    pub fn target(&self) -> &Path {
        &self.target
    }

    /// A command that runs at the root, with ccache's compilers first when they are installed.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root).env("PATH", path_with(None));
        // The outer `cargo run` set these for xtask. Build scripts that watch them would run again.
        for (name, _) in env::vars_os() {
            let text = name.to_string_lossy();
            if text == "CARGO" || text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
                command.env_remove(&name);
            }
        }
        command
    }

    /// Cargo for commands that do not link RocksDB. The others use [`crate::build::Builder`].
    pub fn cargo(&self) -> Command {
        let mut command = self.command("cargo");
        command.env("CARGO_TARGET_DIR", &self.target);
        command.env(WRAPPER_VARIABLE, self.root.join(".cargo/rustc-wrapper"));
        command
    }

    /// The paths of tracked and new files that git does not ignore, relative to the root, sorted.
    ///
    /// # Errors
    /// When git fails.
    pub fn files(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut git = self.command("git");
        git.args(["ls-files", "--cached", "--others", "--exclude-standard"]);
        let listing = stdout_of(&mut git)?;
        let mut files: Vec<PathBuf> = listing.lines().map(PathBuf::from).collect();
        files.retain(|path| self.root.join(path).is_file());
        files.sort();
        files.dedup();
        Ok(files)
    }

    /// The text of a file, or nothing when it is not UTF-8.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn text(&self, path: &Path) -> anyhow::Result<Option<String>> {
        let bytes = std::fs::read(self.root.join(path)).with_context(|| format!("read {}", path.display()))?;
        Ok(String::from_utf8(bytes).ok())
    }
}

/// The PATH for commands: ccache's compilers if they are installed, then `extra`, then the inherited folders.
pub fn path_with(extra: Option<&Path>) -> OsString {
    let inherited = env::var_os("PATH").unwrap_or_default();
    let ccache = Some(Path::new(CCACHE_COMPILERS)).filter(|folder| folder.is_dir());
    let folders = ccache.into_iter().chain(extra).map(PathBuf::from).chain(env::split_paths(&inherited));
    env::join_paths(folders).unwrap_or(inherited)
}

/// Runs a command with this terminal and waits.
///
/// # Errors
/// When it cannot start, or ends with anything but exit code 0.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("start {}", spelled(command)))?;
    ensure!(status.success(), "{} ended with {status}", spelled(command));
    Ok(())
}

/// Runs a command and returns what it printed on stdout; its stderr goes to this terminal.
///
/// # Errors
/// When it cannot start, fails, or prints something that is not UTF-8.
pub fn stdout_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stderr(Stdio::inherit()).output().with_context(|| format!("start {}", spelled(command)))?;
    if !output.status.success() {
        bail!("{} ended with {}", spelled(command), output.status);
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Whether a command starts and succeeds. Its output is discarded.
pub fn works(command: &mut Command) -> bool {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// The command as one would type it.
pub fn spelled(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    format!("`{}`", words.join(" "))
}
