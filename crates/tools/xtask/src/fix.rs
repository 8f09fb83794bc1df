//! `cargo xtask fix`: applies the automatic fixes for what `verify` reports.

use crate::build::{Builder, Profile};
use crate::prerequisites::{self, Purpose};
use crate::steps::Steps;
use crate::tidy;
use crate::workspace::{self, Workspace};

/// Regenerates tables, applies clippy's safe suggestions and formats.
///
/// # Errors
/// When a tool fails. The remaining findings need manual edits.
pub fn fix(workspace: &Workspace) -> anyhow::Result<()> {
    prerequisites::ensure(workspace, Purpose::Lint)?;
    let dev = Builder::new(workspace, Profile::Dev);
    let in_both = |args: &[&str]| {
        [dev.cargo(), dev.tooling_cargo()].into_iter().try_for_each(|mut cargo| workspace::run(cargo.args(args)))
    };
    let mut steps = Steps::of("fix");
    steps.run("tables", "read the error above", || tidy::fix(workspace));
    steps.run("clippy", "fix the findings above by hand", || {
        in_both(&["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"])
    });
    steps.run("fmt", "read the parse error above", || in_both(&["fmt", "--all"]));
    steps.finish()
}
