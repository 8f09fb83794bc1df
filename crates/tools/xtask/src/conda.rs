//! Prebuilt programs and libraries from conda-forge, used where `micromamba` is on the PATH.

use crate::workspace::{self, Workspace, works};
use std::path::PathBuf;

/// The path of the program `name`, from the package of the same name.
pub fn program(workspace: &Workspace, name: &str, version: &str) -> Option<PathBuf> {
    let file = format!("bin/{name}");
    Some(install(workspace, name, version, &file)?.join(file))
}

/// The prefix of a Rust toolchain that also has the standard library of `target`.
pub fn rust(workspace: &Workspace, version: &str, target: &str) -> Option<PathBuf> {
    install_all(workspace, &["rust", &format!("rust-std-{target}")], version, "bin/rustc")
}

/// Installs a package below the target directory, unless its `file` is already there, and returns the prefix.
pub fn install(workspace: &Workspace, name: &str, version: &str, file: &str) -> Option<PathBuf> {
    install_all(workspace, &[name], version, file)
}

fn install_all(workspace: &Workspace, packages: &[&str], version: &str, file: &str) -> Option<PathBuf> {
    let name = packages.join("+");
    let prefix = workspace.target().join("tools").join(format!("{name}-{version}"));
    if !prefix.join(file).is_file() {
        if !cfg!(target_os = "linux") || !works(workspace.command("micromamba").arg("--version")) {
            return None;
        }
        eprintln!("   installing {name} {version} from conda-forge");
        let mut micromamba = workspace.command("micromamba");
        micromamba.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix"]).arg(&prefix);
        // Stdout belongs to the command: `build` prints a path there, and `run` the ready line.
        micromamba.args(packages.iter().map(|package| format!("{package}={version}"))).stdout(std::io::stderr());
        if let Err(error) = workspace::run(&mut micromamba) {
            eprintln!("   {error:#}; continuing without the prebuilt {name}");
            return None;
        }
    }
    Some(prefix)
}
