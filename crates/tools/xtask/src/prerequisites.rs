//! System packages that commands need. Missing ones are installed when running as root, and named otherwise.

use crate::workspace::{self, Workspace, works};
use crate::{javascript, python};
use anyhow::bail;
use std::path::{Path, PathBuf};

/// What a command does. Every purpose includes building.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Build,
    /// Runs Python tests.
    Test,
    Lint,
    /// Drives the web console in a browser.
    Browse,
    /// The same, but skips those tests without a browser.
    BrowseIfPossible,
    /// Cuts the power of disks, and partitions networks.
    Faults,
    /// Tests the packages, and the programs that are deployed with a cluster.
    Deployment,
    Go,
    Java,
    Macos,
}

/// Something the build or the tests need from the system.
struct Prerequisite {
    what: &'static str,
    why: &'static str,
    /// The Debian package that has it.
    package: &'static str,
    required_for: &'static [Purpose],
    /// These commands continue without it.
    optional_for: &'static [Purpose],
    present: fn(&Workspace) -> bool,
}

const PREREQUISITES: &[Prerequisite] = &[
    Prerequisite {
        what: "libclang",
        why: "bindgen reads RocksDB's header with it",
        package: "libclang-dev",
        required_for: &[Purpose::Build],
        optional_for: &[],
        present: has_libclang,
    },
    Prerequisite {
        what: "a C++ compiler",
        why: "RocksDB is C++",
        package: "g++",
        required_for: &[Purpose::Build],
        optional_for: &[],
        present: |workspace| works(workspace.command("c++").arg("--version")),
    },
    Prerequisite {
        what: "make",
        why: "jemalloc is configured and built with it",
        package: "make",
        required_for: &[Purpose::Build],
        optional_for: &[],
        present: |workspace| works(workspace.command("make").arg("--version")),
    },
    Prerequisite {
        what: "openssl",
        why: "the tests create certificates and tokens with it",
        package: "openssl",
        required_for: &[Purpose::Test],
        optional_for: &[],
        present: |workspace| works(workspace.command("openssl").arg("version")),
    },
    Prerequisite {
        what: "shellcheck",
        why: "it lints the shell scripts",
        package: "shellcheck",
        required_for: &[Purpose::Lint],
        optional_for: &[],
        present: |workspace| works(workspace.command("shellcheck").arg("--version")),
    },
    Prerequisite {
        what: "npm",
        why: "it installs the web console's linter, type checker and accessibility rules",
        package: "npm",
        required_for: &[Purpose::Lint, Purpose::Browse],
        optional_for: &[Purpose::BrowseIfPossible],
        present: javascript::has_npm,
    },
    Prerequisite {
        what: "Chromium",
        why: "the tests of the web console drive it",
        package: "chromium",
        required_for: &[Purpose::Browse],
        optional_for: &[Purpose::BrowseIfPossible],
        present: |workspace| works(workspace.command("chromium").arg("--version")),
    },
    Prerequisite {
        what: "the Inter font",
        why: "the README's screenshot uses it",
        package: "fonts-inter",
        required_for: &[],
        optional_for: &[Purpose::Browse],
        present: |workspace| works(workspace.command("fc-list").args(["--quiet", "Inter"])),
    },
    Prerequisite {
        what: "ip",
        why: "partition tests use network namespaces",
        package: "iproute2",
        required_for: &[Purpose::Faults],
        optional_for: &[Purpose::Test],
        present: |workspace| works(workspace.command("ip").arg("-Version")),
    },
    Prerequisite {
        what: "mkfs.ext4",
        why: "power-loss and full-disk tests use loop devices",
        package: "e2fsprogs",
        required_for: &[Purpose::Faults],
        optional_for: &[Purpose::Test],
        present: |workspace| works(workspace.command("mkfs.ext4").arg("-V")),
    },
    Prerequisite {
        what: "nft",
        why: "the chaos tests drop packets with it",
        package: "nftables",
        required_for: &[Purpose::Faults],
        optional_for: &[],
        present: |workspace| works(workspace.command("nft").arg("--version")),
    },
    Prerequisite {
        what: "dpkg-shlibdeps",
        why: "the tests build the Debian package",
        package: "dpkg-dev",
        required_for: &[Purpose::Deployment],
        optional_for: &[],
        present: |workspace| works(workspace.command("dpkg-shlibdeps").arg("--version")),
    },
    Prerequisite {
        what: "nginx",
        why: "the tests put it between clients and nodes",
        package: "nginx",
        required_for: &[Purpose::Deployment],
        optional_for: &[],
        present: |workspace| works(workspace.command("nginx").arg("-v")),
    },
    Prerequisite {
        what: "HAProxy",
        why: "the tests put it between clients and nodes",
        package: "haproxy",
        required_for: &[Purpose::Deployment],
        optional_for: &[],
        present: |workspace| works(workspace.command("haproxy").arg("-v")),
    },
    Prerequisite {
        what: "JDK 17",
        why: "the agent's patterns are compared with those of that version",
        package: "openjdk-17-jdk-headless",
        required_for: &[Purpose::Java],
        optional_for: &[],
        present: |_| std::path::Path::new("/usr/lib/jvm/openjdk-17").exists(),
    },
];

/// Finds what is missing. Installs it where this is root, and names it otherwise.
///
/// # Errors
/// Names the one command that installs what is missing.
pub fn ensure(workspace: &Workspace, purpose: Purpose) -> anyhow::Result<()> {
    ensure_all(workspace, &[purpose])
}

/// Like [`ensure`], for a command with several purposes.
///
/// # Errors
/// Names the one command that installs what is missing.
pub fn ensure_all(workspace: &Workspace, purposes: &[Purpose]) -> anyhow::Result<()> {
    if purposes.contains(&Purpose::Lint) {
        ensure_toolchain(workspace)?;
    }
    // Distributions package an older Python, so this one is only named.
    if purposes.iter().any(|purpose| matches!(purpose, Purpose::Test | Purpose::Lint | Purpose::Browse)) {
        python::interpreter(workspace)?;
    }
    let find_missing = || -> (Vec<&Prerequisite>, Vec<&Prerequisite>) {
        needed(purposes).filter(|one| !(one.present)(workspace)).partition(|one| one.is_required(purposes))
    };
    let (mut required, mut optional) = find_missing();
    if required.is_empty() && optional.is_empty() {
        return Ok(());
    }
    for (label, missing) in [("missing", &required), ("missing, optional", &optional)] {
        for one in missing {
            eprintln!("   {label}: {} ({})", one.what, one.why);
        }
    }

    let has_apt = works(workspace.command("apt-get").arg("--version"));
    if has_apt && rustix::process::geteuid().is_root() {
        install(workspace, &required, &optional);
        (required, optional) = find_missing();
    }
    if required.is_empty() {
        if has_apt && !optional.is_empty() {
            eprintln!("   continuing without the optional ones. To add them: {}", apt_line(&optional));
        }
        return Ok(());
    }

    if has_apt {
        bail!("install what is missing, then run this again:\n\n    {}\n", apt_line(&required));
    }
    if cfg!(target_os = "macos") && purposes == [Purpose::Build] {
        bail!("install Apple's command line tools, then run this again:\n\n    xcode-select --install\n");
    }
    let names: Vec<&str> = required.iter().map(|one| one.what).collect();
    bail!("this system has no apt-get; install: {}", names.join(", "))
}

impl Prerequisite {
    fn is_required(&self, purposes: &[Purpose]) -> bool {
        self.required_for.iter().any(|purpose| *purpose == Purpose::Build || purposes.contains(purpose))
    }
}

fn needed(purposes: &[Purpose]) -> impl Iterator<Item = &'static Prerequisite> {
    let is_useful = |one: &Prerequisite| one.optional_for.iter().any(|purpose| purposes.contains(purpose));
    PREREQUISITES.iter().filter(move |one| one.is_required(purposes) || is_useful(one))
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
fn install(workspace: &Workspace, required: &[&Prerequisite], optional: &[&Prerequisite]) {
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

fn apt_line(missing: &[&Prerequisite]) -> String {
    let packages: Vec<&str> = missing.iter().map(|one| one.package).collect();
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

    fn required(purposes: &[Purpose]) -> Vec<&'static Prerequisite> {
        needed(purposes).filter(|one| one.is_required(purposes)).collect()
    }

    #[test]
    fn running_needs_only_the_build_tools_and_their_install_line_can_be_pasted() {
        let line = "sudo apt-get update && sudo apt-get install --yes libclang-dev g++ make";
        assert_eq!(apt_line(&needed(&[Purpose::Build]).collect::<Vec<_>>()), line);
    }

    #[test]
    fn the_readme_installs_all_that_the_tests_require() {
        let readme = include_str!("../../../../README.md");
        let line = readme.lines().find(|line| line.contains("apt-get install")).unwrap();
        for one in required(&[Purpose::Test, Purpose::BrowseIfPossible]) {
            assert!(line.split_whitespace().any(|word| word == one.package), "{}", one.what);
        }
    }

    #[test]
    fn a_browser_is_required_only_if_its_tests_may_not_be_skipped() {
        let has_browser = |purpose| required(&[Purpose::Test, purpose]).iter().any(|one| one.package == "chromium");
        assert_eq!([Purpose::Browse, Purpose::BrowseIfPossible].map(has_browser), [true, false]);
    }
}
