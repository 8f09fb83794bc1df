//! System packages that commands need. Missing ones are installed when running as root, and named otherwise.

use crate::workspace::{self, Workspace, works};
use anyhow::bail;
use std::path::{Path, PathBuf};

/// What a command does. Every purpose includes building.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Build,
    Test,
    Lint,
    /// Drives the web console in a browser.
    Browse,
}

/// Something the build or the tests need from the system.
struct Prerequisite {
    what: &'static str,
    why: &'static str,
    /// The Debian package that has it.
    package: &'static str,
    purposes: &'static [Purpose],
    /// Whether the command fails without it.
    required: bool,
    present: fn(&Workspace) -> bool,
}

const PREREQUISITES: &[Prerequisite] = &[
    Prerequisite {
        what: "libclang",
        why: "bindgen reads RocksDB's header with it",
        package: "libclang-dev",
        purposes: &[Purpose::Build],
        required: true,
        present: has_libclang,
    },
    Prerequisite {
        what: "a C++ compiler",
        why: "RocksDB is C++",
        package: "g++",
        purposes: &[Purpose::Build],
        required: true,
        present: |workspace| works(workspace.command("c++").arg("--version")),
    },
    Prerequisite {
        what: "make",
        why: "jemalloc is configured and built with it",
        package: "make",
        purposes: &[Purpose::Build],
        required: true,
        present: |workspace| works(workspace.command("make").arg("--version")),
    },
    Prerequisite {
        what: "Python's venv",
        why: "the AWS clients and the Python linters run in their own environment",
        package: "python3-venv",
        purposes: &[Purpose::Test, Purpose::Lint, Purpose::Browse],
        required: true,
        present: |workspace| works(workspace.command("python3").args(["-c", "import ensurepip, venv"])),
    },
    Prerequisite {
        what: "shellcheck",
        why: "it lints the shell scripts",
        package: "shellcheck",
        purposes: &[Purpose::Lint],
        required: true,
        present: |workspace| works(workspace.command("shellcheck").arg("--version")),
    },
    Prerequisite {
        what: "npm",
        why: "it installs the web console's linter, type checker and accessibility rules",
        package: "npm",
        purposes: &[Purpose::Lint, Purpose::Browse],
        required: true,
        present: |workspace| works(workspace.command("npm").arg("--version")),
    },
    Prerequisite {
        what: "Chromium",
        why: "the tests of the web console drive it",
        package: "chromium",
        purposes: &[Purpose::Browse],
        required: true,
        present: |workspace| works(workspace.command("chromium").arg("--version")),
    },
    Prerequisite {
        what: "the Inter font",
        why: "the README's screenshot uses it",
        package: "fonts-inter",
        purposes: &[Purpose::Browse],
        required: false,
        present: |workspace| works(workspace.command("fc-list").args(["--quiet", "Inter"])),
    },
    Prerequisite {
        what: "ccache",
        why: "it speeds up repeated builds of C and C++ dependencies",
        package: "ccache",
        purposes: &[Purpose::Test],
        required: false,
        present: |workspace| works(workspace.command("ccache").arg("--version")),
    },
    Prerequisite {
        what: "ip",
        why: "partition tests use network namespaces",
        package: "iproute2",
        purposes: &[Purpose::Test],
        required: false,
        present: |workspace| works(workspace.command("ip").arg("-Version")),
    },
    Prerequisite {
        what: "mkfs.ext4",
        why: "power-loss and full-disk tests use loop devices",
        package: "e2fsprogs",
        purposes: &[Purpose::Test],
        required: false,
        present: |workspace| works(workspace.command("mkfs.ext4").arg("-V")),
    },
];

/// Finds what is missing; installs it where this is root, else names it.
///
/// # Errors
/// Names the one command that installs what is missing.
pub fn ensure(workspace: &Workspace, purpose: Purpose) -> anyhow::Result<()> {
    if purpose == Purpose::Lint {
        ensure_toolchain(workspace)?;
    }
    let missing: Vec<&Prerequisite> = needed(purpose).filter(|one| !(one.present)(workspace)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    for one in &missing {
        let weight = if one.required { "missing" } else { "missing, optional" };
        eprintln!("   {weight}: {} ({})", one.what, one.why);
    }
    let has_apt = works(workspace.command("apt-get").arg("--version"));
    if has_apt && rustix::process::geteuid().is_root() {
        install(workspace, &missing);
    }
    let lacking: Vec<&str> = missing
        .iter()
        .filter(|one| one.required && !(one.present)(workspace))
        .map(|one| if has_apt { one.package } else { one.what })
        .collect();
    match (lacking.is_empty(), has_apt) {
        (true, _) => Ok(()),
        (false, true) => bail!("install what is missing, then run this again:\n\n    {}\n", apt_line(&lacking)),
        (false, false) if cfg!(target_os = "macos") && purpose == Purpose::Build => {
            bail!("install Apple's command line tools, then run this again:\n\n    xcode-select --install\n")
        }
        (false, false) => bail!("this system has no apt-get; install: {}", lacking.join(", ")),
    }
}

fn needed(purpose: Purpose) -> impl Iterator<Item = &'static Prerequisite> {
    PREREQUISITES.iter().filter(move |one| one.purposes.contains(&purpose) || one.purposes.contains(&Purpose::Build))
}

/// rustfmt and clippy, which a minimal toolchain leaves out.
fn ensure_toolchain(workspace: &Workspace) -> anyhow::Result<()> {
    for (command, component) in [("fmt", "rustfmt"), ("clippy", "clippy")] {
        if works(workspace.cargo().args([command, "--version"])) {
            continue;
        }
        if workspace::run(workspace.command("rustup").args(["component", "add", component])).is_err() {
            bail!("`cargo {command}` is missing: install {component} of this Rust (rustup component add {component})");
        }
    }
    Ok(())
}

/// Installs all that is missing; an optional one that cannot be had must not stop the others.
fn install(workspace: &Workspace, missing: &[&Prerequisite]) {
    let (required, optional): (Vec<&Prerequisite>, Vec<&Prerequisite>) = missing.iter().partition(|one| one.required);
    let apt = |args: &[&str]| {
        let mut apt = workspace.command("apt-get");
        apt.env("DEBIAN_FRONTEND", "noninteractive").args(["-qq", "-o", "DPkg::Lock::Timeout=300"]).args(args);
        if let Err(error) = workspace::run(&mut apt) {
            eprintln!("   {error:#}");
        }
    };
    apt(&["update"]);
    for packages in [required, optional] {
        let names = packages.iter().map(|one| one.package);
        let args: Vec<&str> = ["install", "--yes", "--no-install-recommends"].into_iter().chain(names).collect();
        if !packages.is_empty() {
            apt(&args);
        }
    }
}

fn apt_line(packages: &[&str]) -> String {
    format!("sudo apt-get update && sudo apt-get install --yes {}", packages.join(" "))
}

/// Looks where bindgen looks: LIBCLANG_PATH, llvm-config, the usual folders, then Apple's tools.
fn has_libclang(workspace: &Workspace) -> bool {
    let given = std::env::var_os("LIBCLANG_PATH").map(PathBuf::from);
    let reported =
        workspace::stdout_of(workspace.command("sh").args(["-c", "llvm-config --libdir 2>/dev/null || true"]));
    let reported = reported.ok().map(|folder| PathBuf::from(folder.trim()));
    let usual = ["/usr/lib", "/usr/lib64", "/usr/local/lib", "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"];
    let versions = Path::new("/usr/lib").read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let versions = versions.filter(|path| path.to_string_lossy().contains("llvm")).map(|path| path.join("lib"));
    let folders = given.into_iter().chain(reported).chain(usual.map(PathBuf::from)).chain(versions);
    folders.chain(apple_libraries(workspace)).any(|path| holds_libclang(&path))
}

/// The library folder of the selected Xcode or command line tools.
fn apple_libraries(workspace: &Workspace) -> Option<PathBuf> {
    let clang = workspace::stdout_of(workspace.command("xcrun").args(["--find", "clang"])).ok()?;
    Some(Path::new(clang.trim()).parent()?.with_file_name("lib"))
}

/// Whether `path` is libclang or a folder with it.
fn holds_libclang(path: &Path) -> bool {
    let named = |path: &Path| path.file_name().is_some_and(|name| is_libclang(&name.to_string_lossy()));
    path.is_file() && named(path)
        || path.read_dir().is_ok_and(|mut all| all.any(|one| one.is_ok_and(|one| named(&one.path()))))
}

/// `libclang.so`, `libclang-14.so`, `libclang.so.1`, `libclang-14.so.1`, `libclang.dylib`; not `libclang-cpp.so`.
fn is_libclang(name: &str) -> bool {
    let Some(rest) = name.strip_prefix("libclang") else { return false };
    let Some((version, _)) = rest.split_once(".so") else { return rest == ".dylib" };
    version.is_empty()
        || version.strip_prefix('-').is_some_and(|version| version.starts_with(|digit: char| digit.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libclang_is_distinguished_from_similar_libraries() {
        for name in ["libclang.so", "libclang-14.so", "libclang.so.1", "libclang-14.0.6.so", "libclang-14.so.1"] {
            assert!(is_libclang(name), "{name}");
        }
        for name in ["libclang-cpp.so.14", "libclang-cpp.so", "libclangAST.a", "libclang.a", "libc.so"] {
            assert!(!is_libclang(name), "{name}");
        }
        assert!(is_libclang("libclang.dylib") && !is_libclang("libclang-cpp.dylib"));
    }

    #[test]
    fn running_needs_only_the_build_tools() {
        let packages: Vec<&str> = needed(Purpose::Build).map(|one| one.package).collect();
        assert_eq!(packages, ["libclang-dev", "g++", "make"]);
    }

    #[test]
    fn the_install_line_can_be_pasted() {
        let line = "sudo apt-get update && sudo apt-get install --yes libclang-dev g++";
        assert_eq!(apt_line(&["libclang-dev", "g++"]), line);
    }
}
