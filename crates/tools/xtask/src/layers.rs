//! `cargo xtask layers`: each crate states its layer and depends only on lower ones, and some
//! third-party crates are confined to one place.

use crate::packages::{self, Package, Packages};
use crate::workspace::Workspace;
use anyhow::bail;

/// The first layer of tests and tools. They may use any crate, and no crate may use them.
const TOOLS: u64 = 9;

/// Edges inside a layer, or upwards, and why each is there.
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("anabranch-runtime", "anabranch-types", "the clock returns a Timestamp"),
    ("anabranch-https", "anabranch-types", "it reads a CA file"),
];

/// Outside crates (by the start of their name) that only these crates may name, so that a change
/// of engine is a change of one crate.
const FENCES: &[(&str, &[&str])] = &[
    ("openraft", &["anabranch-consensus"]),
    ("rocksdb", &["anabranch-store"]),
    ("librocksdb-sys", &["anabranch-store"]),
    ("tonic", &["anabranch-client", "anabranch-cluster", "anabranch-grpc-api", "anabranch-proto", "anabranch-server"]),
    ("opentelemetry", &["anabranch-telemetry"]),
    ("tracing-opentelemetry", &["anabranch-telemetry"]),
    ("object_store", &["anabranch-backup", "anabranch-s3"]),
    ("hyper-rustls", &["anabranch-https"]),
    ("consistent_hash", &["anabranch-catalog"]),
];

/// Checks every crate of the workspace.
///
/// # Errors
/// Names every edge that is not allowed.
pub fn check(workspace: &Workspace) -> anyhow::Result<()> {
    let packages = packages::read(workspace)?;
    let findings = findings(&packages);
    if !findings.is_empty() {
        bail!("\n   {}", findings.join("\n   "));
    }
    eprintln!("   {} crates respect the layers", packages.len());
    Ok(())
}

fn findings(packages: &Packages) -> Vec<String> {
    packages.values().flat_map(|package| [edges(package, packages), fences(package)].concat()).collect()
}

fn edges(package: &Package, packages: &Packages) -> Vec<String> {
    let Some(layer) = package.layer else {
        return vec![format!("{} states no layer in [package.metadata.anabranch]", package.name)];
    };
    let below = package.dependencies.iter().filter_map(|name| packages.get(name));
    below
        .filter(|on| on.layer.is_none_or(|below| below >= layer || below >= TOOLS))
        .filter(|on| on.name != package.name)
        .filter(|on| !EXCEPTIONS.iter().any(|(from, to, _)| (*from, *to) == (&package.name, &on.name)))
        .map(|on| {
            let stands = on.layer.map_or("no layer".to_owned(), |below| format!("layer {below}"));
            format!("{} (layer {layer}) depends on {} ({stands}): only lower layers", package.name, on.name)
        })
        .collect()
}

fn fences(package: &Package) -> Vec<String> {
    let named = |start: &str| package.dependencies.iter().find(|name| name.starts_with(start)).cloned();
    FENCES
        .iter()
        .filter(|(_, allowed)| !allowed.contains(&package.name.as_str()))
        .filter_map(|(start, allowed)| Some((named(start)?, allowed)))
        .map(|(name, allowed)| format!("{} names {name}, which only {} may", package.name, allowed.join(", ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, layer: Option<u64>, dependencies: &[&str]) -> (String, Package) {
        let dependencies = dependencies.iter().map(|name| (*name).to_owned()).collect();
        let package = Package { name: name.to_owned(), layer, dependencies };
        (name.to_owned(), package)
    }

    #[test]
    fn a_crate_may_use_lower_layers() {
        let packages = Packages::from([package("low", Some(1), &["bytes"]), package("high", Some(2), &["low"])]);
        assert_eq!(findings(&packages), Vec::<String>::new());
    }

    #[test]
    fn an_edge_up_or_inside_a_layer_is_rejected() {
        let packages = Packages::from([
            package("a", Some(2), &["b", "c"]),
            package("b", Some(2), &[]),
            package("c", Some(3), &[]),
        ]);
        let expected = [
            "a (layer 2) depends on b (layer 2): only lower layers",
            "a (layer 2) depends on c (layer 3): only lower layers",
        ];
        assert_eq!(findings(&packages), expected);
    }

    #[test]
    fn nothing_depends_on_tests_or_tools() {
        let packages = Packages::from([package("tests", Some(9), &[]), package("tool", Some(10), &["tests"])]);
        assert_eq!(findings(&packages).len(), 1);
    }

    #[test]
    fn a_crate_without_a_layer_is_rejected() {
        let packages = Packages::from([package("lost", None, &[])]);
        assert_eq!(findings(&packages), ["lost states no layer in [package.metadata.anabranch]"]);
    }

    #[test]
    fn an_engine_is_named_in_one_crate_only() {
        let packages = Packages::from([
            package("anabranch-store", Some(2), &["rocksdb"]),
            package("shard", Some(1), &["rocksdb"]),
        ]);
        assert_eq!(findings(&packages), ["shard names rocksdb, which only anabranch-store may"]);
    }

    #[test]
    fn a_listed_exception_passes() {
        let packages = Packages::from([
            package("anabranch-types", Some(0), &[]),
            package("anabranch-runtime", Some(0), &["anabranch-types"]),
        ]);
        assert_eq!(findings(&packages), Vec::<String>::new());
    }
}
