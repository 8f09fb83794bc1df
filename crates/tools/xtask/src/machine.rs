//! What the tests need from the machine, beyond the packages that apt can install.

use crate::macos;
use crate::prerequisites::{self, Purpose};
use crate::workspace::{self, Workspace, works};
use anyhow::bail;

/// That of the `go.mod` files.
const GO_MINOR_MIN: u32 = 27;

/// Installs the packages for `purposes`, and checks everything else.
///
/// # Errors
/// Lists all that is missing, each with its remedy.
pub fn ensure(workspace: &Workspace, purposes: &[Purpose]) -> anyhow::Result<()> {
    let packages = prerequisites::ensure_all(workspace, purposes);
    let lacking = purposes.iter().flat_map(|purpose| lacking(workspace, *purpose));
    let mut remedies = Vec::from_iter(lacking.map(str::to_owned));
    if remedies.is_empty() {
        return packages;
    }

    remedies.extend(packages.err().map(|error| error.to_string()));
    bail!("this machine cannot run these tests yet:\n  - {}", remedies.join("\n  - "))
}

fn lacking(workspace: &Workspace, purpose: Purpose) -> Vec<&'static str> {
    let runs = |program: &str, args: &[&str]| works(workspace.command(program).args(args));
    let has_micromamba = || runs("micromamba", &["--version"]);
    let checks = match purpose {
        Purpose::Faults if !rustix::process::geteuid().is_root() => {
            vec![(false, "run as root: the tests mount disks and create network namespaces")]
        }
        Purpose::Faults => vec![
            (runs("losetup", &["--find"]), "provide loop devices: run `modprobe loop`, or use a privileged container"),
            (runs("unshare", &["--net", "--mount", "true"]), "permit namespaces, as a privileged container does"),
        ],
        Purpose::Deployment => {
            vec![(has_micromamba(), "put micromamba on the PATH: it fetches Helm, SeaweedFS and OpenTofu")]
        }
        Purpose::Go => vec![(has_go(workspace), "put Go 1.27 or newer on the PATH: the tests build the Go clients")],
        Purpose::Java => vec![
            (runs("javac", &["--release", "25", "-version"]), "put JDK 25 or newer on the PATH: KCL and KPL need it"),
            (runs("mvn", &["--version"]), "put Maven on the PATH: it builds the Java clients"),
        ],
        Purpose::Macos => vec![(
            has_micromamba() || macos::has_target(workspace).unwrap_or(false),
            "run `rustup target add aarch64-apple-darwin`, or put micromamba on the PATH",
        )],
        _ => Vec::new(),
    };
    checks.into_iter().filter(|(is_met, _)| !is_met).map(|(_, remedy)| remedy).collect()
}

fn has_go(workspace: &Workspace) -> bool {
    let version = workspace::stdout_of(workspace.command("go").args(["env", "GOVERSION"])).unwrap_or_default();
    let minor = version.strip_prefix("go1.").and_then(|rest| rest.split(|one: char| !one.is_ascii_digit()).next());
    minor.and_then(|minor| minor.parse::<u32>().ok()).is_some_and(|minor| minor >= GO_MINOR_MIN)
}
