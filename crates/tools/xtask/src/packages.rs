//! The workspace's packages as cargo describes them.

use crate::workspace::{Workspace, stdout_of};
use anyhow::Context;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone)]
pub struct Package {
    /// As Cargo.toml names it.
    pub name: String,
    /// `[package.metadata.anabranch] layer`.
    pub layer: Option<u64>,
    /// The names of packages it depends on, of every kind, here and in registries.
    pub dependencies: BTreeSet<String>,
}

/// The workspace's packages by name.
pub type Packages = BTreeMap<String, Package>;

/// Reads the packages; needs no network.
///
/// # Errors
/// When cargo rejects a manifest or its output cannot be parsed.
pub fn read(workspace: &Workspace) -> anyhow::Result<Packages> {
    let mut cargo = workspace.cargo();
    cargo.args(["metadata", "--no-deps", "--format-version", "1"]);
    parse(&stdout_of(&mut cargo)?)
}

fn parse(metadata: &str) -> anyhow::Result<Packages> {
    let metadata: Value = serde_json::from_str(metadata)?;
    let packages = metadata["packages"].as_array().context("cargo metadata has packages")?;
    packages
        .iter()
        .map(|package| {
            let name = package["name"].as_str().context("a package has a name")?;
            let dependencies = package["dependencies"].as_array().context("a package has dependencies")?;
            let package = Package {
                name: name.to_owned(),
                layer: package["metadata"]["anabranch"]["layer"].as_u64(),
                dependencies: dependencies.iter().filter_map(|edge| edge["name"].as_str()).map(str::to_owned).collect(),
            };
            Ok((name.to_owned(), package))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layer_and_edges_are_read() {
        let metadata = r#"{"packages": [
            {"name": "low", "manifest_path": "/w/crates/low/Cargo.toml", "dependencies": [{"name": "engine"}],
             "metadata": {"anabranch": {"layer": 2}}},
            {"name": "high", "manifest_path": "/w/crates/high/Cargo.toml", "dependencies": [{"name": "low"}],
             "metadata": null}]}"#;
        let packages = parse(metadata).unwrap();
        assert_eq!(packages["low"].layer, Some(2));
        assert_eq!(packages["high"].layer, None);
        assert!(packages["high"].dependencies.contains("low"));
    }
}
