//! One configuration for all nodes: variables, the node list and credentials from other sources.

use super::*;
use proptest::prelude::*;
use std::path::Path;

const FILE: &str =
    "data_dir = \"d\"\nlisten = \"[::1]:1\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]\n";
const WITHOUT_CREDENTIALS: &str = "data_dir = \"d\"\nlisten = \"[::1]:1\"\n";

/// Loads `file` with these `ANABRANCH_SERVER_` variables on the host `host_name`.
fn load_on(host_name: &str, file: Option<&str>, variables: &[(&str, &str)]) -> Result<NodeConfig, String> {
    let variables = variables.iter().map(|(name, value)| (format!("ANABRANCH_SERVER_{name}"), value.into())).collect();
    let environment = Environment { variables, host_name: host_name.to_owned(), ..Environment::default() };
    let overrides = ConfigOverrides { environment, ..ConfigOverrides::default() };
    let file = file.map(|text| (Path::new("node.toml"), text));
    NodeConfig::from_sources(file, overrides).map_err(|error| error.to_string())
}

fn load(variables: &[(&str, &str)]) -> Result<NodeConfig, String> {
    load_on("", Some(FILE), variables)
}

fn access_keys(config: &NodeConfig) -> Vec<&str> {
    let Access::Credentials(credentials) = &config.access else { panic!("{config:?}") };
    credentials.iter().map(|credential| credential.access_key.as_str()).collect()
}

#[test]
fn sizes_and_durations_may_have_units() {
    let file = |keys: &str| load_on("", Some(&format!("{FILE}{keys}")), &[]).expect("valid");
    let plain =
        file("drain_timeout_seconds = 120\nmemory.budget_bytes = 1073741824\ncluster.election_timeout_ms = 1500");
    assert_eq!(
        file("drain_timeout_seconds = '2m'\nmemory.budget_bytes = '1GiB'\ncluster.election_timeout_ms = '1.5s'"),
        plain
    );
    let variables =
        [("DRAIN_TIMEOUT_SECONDS", "2m"), ("MEMORY_BUDGET_BYTES", "1Gi"), ("CLUSTER_ELECTION_TIMEOUT_MS", "1500ms")];
    assert_eq!(load(&variables), Ok(plain));

    for wrong in [("DRAIN_TIMEOUT_SECONDS", "1.5s"), ("DRAIN_TIMEOUT_SECONDS", "2M"), ("MEMORY_BUDGET_BYTES", "2h")] {
        let error = load(&[wrong]).expect_err("the unit does not fit");
        assert!(error.contains(wrong.0), "{error}");
    }
}

#[test]
fn variables_alone_give_the_same_configuration_as_a_file() {
    let variables = [
        ("DATA_DIR", "\"d\""),
        ("LISTEN", "[::1]:1\r\n"),
        ("ACCESS_KEY", "a"),
        ("SECRET_KEY", "\u{feff}b\n"),
        ("ACCOUNT", "123456789012"),
        ("LIMITS", "off"),
        ("TLS_LISTEN", "[::1]:2"),
        ("TLS_CERTIFICATE", "c"),
        ("TLS_KEY", "true"),
        ("CLUSTER_ZONE", "1"),
        ("CLUSTER_BOOTSTRAP", "Yes"),
        ("MEMORY_BUDGET_BYTES", "500_000_000"),
        ("CALLS_PER_SECOND_CREATESTREAM", "7"),
        ("CALLS_PER_SECOND_LIST_STREAMS", "8"),
        ("TELEMETRY_LOG_FILTER", "warn,anabranch=debug"),
    ];
    let keys = "account = '123456789012'\nlimits = 'off'\ntls_listen = '[::1]:2'\n\
                tls = { certificate = 'c', key = 'true' }\ncluster = { zone = '1', bootstrap = true }\n\
                memory.budget_bytes = 500000000\ncalls_per_second = { CreateStream = 7, ListStreams = 8 }\n\
                telemetry.log_filter = 'warn,anabranch=debug'";
    let expected = load_on("", Some(&format!("{FILE}{keys}")), &[]).expect("a valid file");
    assert_eq!(load_on("", None, &variables), Ok(expected));
}

#[test]
fn a_variable_overrides_its_key_unless_it_is_empty() {
    let file = format!("{FILE}groups = 3\n[quotas]\nshards = 5\non_demand_streams = 6");
    let config = load_on("", Some(&file), &[("GROUPS", ""), ("QUOTAS_SHARDS", "9")]).expect("valid");
    assert_eq!((config.groups, config.quotas.shards, config.quotas.on_demand_streams), (3, 9, 6));
}

#[test]
fn no_two_keys_share_a_variable() {
    let variables = server_variables();
    assert_eq!(variables.iter().collect::<std::collections::BTreeSet<_>>().len(), variables.len());
}

#[test]
fn the_variables_that_kubernetes_injects_for_a_service_change_nothing() {
    let plain = load(&[]);
    for service in ["", "TLS_", "CLUSTER_", "LOG_", "HEADLESS_"] {
        for name in ["PORT", "PORT_4567_TCP", "PORT_4567_TCP_ADDR", "SERVICE_HOST", "SERVICE_PORT_TLS"] {
            assert_eq!(load(&[(&format!("{service}{name}"), "tcp://10.0.0.1:4567")]), plain);
        }
    }
}

#[test]
fn a_list_is_comma_separated_or_toml() {
    let expected = ClusterStart::Join(["[::1]:5", "b:2"].map(|text| text.parse().expect(text)).to_vec());
    for list in ["[::1]:5,b:2", " [::1]:5, b:2, ", "[::1]:5\nb:2\n", "[\"[::1]:5\", 'b:2']"] {
        let config = load(&[("CLUSTER_PEER_LISTEN", "[::1]:2"), ("CLUSTER_JOIN", list)]).expect(list);
        assert_eq!(config.cluster, expected);
    }
}

#[test]
fn an_error_names_the_variable_and_shows_no_secret() {
    for (name, value, expected) in [
        ("GROUPS", "four", "GROUPS: invalid type: string, expected u32"),
        ("GROUPS", "0", "GROUPS: groups: must be from 1 to 1024"),
        ("LISTEN", "localhost", "LISTEN: invalid socket address syntax"),
        ("CLUSTER_ZONE", "a b", "CLUSTER_ZONE: cluster.zone: must be at most 64"),
        ("CLUSTER_BOOTSTRAP", "maybe", "CLUSTER_BOOTSTRAP: invalid type: string, expected a boolean"),
        ("CLUSTER_NODES", "[{ id = 1, peer = 'a' }]", "CLUSTER_NODES: an address must have the form"),
        ("CLUSTER_JOIN", "[a:1]", "CLUSTER_JOIN: not a TOML array"),
        ("CREDENTIALS", "key:hidden", "CREDENTIALS: invalid type: string, expected struct Credential"),
        ("SECRET_KEY", "hidden", "SECRET_KEY: needs ANABRANCH_SERVER_ACCESS_KEY"),
    ] {
        let message = load(&[(name, value)]).expect_err(value);
        assert!(message.starts_with(&format!("ANABRANCH_SERVER_{expected}")), "{message}");
        assert!(!message.contains("hidden"), "{message}");
    }
    let message = load_on("", None, &[("LISTEN", "[::1]:1")]).expect_err("no directory");
    assert_eq!(message, "ANABRANCH_SERVER_*: missing field `data_dir`");
    let message = load_on("", Some(&format!("{FILE}groups = 0")), &[("LIMITS", "off")]).expect_err("no groups");
    assert_eq!(message, "node.toml:4: groups: must be from 1 to 1024");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: proptest::test_runner::RngSeed::Fixed(25),
        ..ProptestConfig::default()
    })]
    #[test]
    fn any_value_of_any_variable_is_accepted_or_rejected_in_one_line(
        variable in proptest::sample::select(server_variables()),
        value in "[\\[\\]{}=,:'\"a1 é\n-]{0,12}",
    ) {
        let name = variable.trim_start_matches("ANABRANCH_SERVER_");
        if let Err(message) = load(&[(name, &value)]) {
            prop_assert!(message.starts_with("cannot read") || !message.contains('\n'), "{}", message);
        }
    }
}

/// Returns the ID of the host's entry in `nodes`, or `None` if it only joins.
fn entry(host_name: &str, nodes: &str, advertise_peer: &str) -> Result<Option<u64>, String> {
    let variables =
        [("CLUSTER_PEER_LISTEN", "127.0.0.1:9"), ("CLUSTER_NODES", nodes), ("CLUSTER_ADVERTISE_PEER", advertise_peer)];
    match load_on(host_name, Some(FILE), &variables)?.cluster {
        ClusterStart::Static { own, .. } => Ok(Some(own.0)),
        ClusterStart::Join(members) if members.len() == nodes.split(',').count() => Ok(None),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_node_finds_its_entry_by_host_name() {
    let pods = "pod-1.peers.svc:9,pod-10.peers.svc:9,short:9";
    assert_eq!(entry("POD-10", pods, ""), Ok(Some(2)));
    assert_eq!(entry("pod-1.peers.svc", pods, ""), Ok(Some(1)));
    assert_eq!(entry("short.example", pods, ""), Ok(Some(3)));
    assert_eq!(entry("a", "a:8,a:9", ""), Ok(Some(2)), "the port of peer_listen decides");
    assert_eq!(entry("other", "127.0.0.1:8,127.0.0.1:9", ""), Ok(Some(2)));
    assert_eq!(entry("a", "[{ id = 7, peer = 'a:9' }]", ""), Ok(Some(7)));
    for (host_name, nodes, count) in [
        ("pod-2", pods, "no entry"),
        ("pod-1.other.svc", pods, "no entry"),
        ("10", "10.0.0.1:9", "no entry"),
        ("a", "a.east:9,a.west:9", "several entries"),
    ] {
        let message = entry(host_name, nodes, "").expect_err(host_name);
        assert!(message.contains(&format!("has {count} for the host name {host_name:?}")), "{message}");
    }
}

#[test]
fn advertise_peer_selects_the_entry_and_a_node_without_one_only_joins() {
    assert_eq!(entry("a", "a:9,b:9", "B:9"), Ok(Some(2)));
    assert_eq!(entry("a", "a:9,b:9", "c:9"), Ok(None));
}

#[test]
fn credentials_add_up_from_all_sources_and_must_be_unique() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("credentials.toml");
    let from_file = ("CREDENTIALS_FILE", path.to_str().expect("text"));
    std::fs::write(&path, "\u{feff}[[credentials]]\r\naccess_key = 'f'\r\nsecret_key = 's'\r\n").expect("written");
    let config = load(&[from_file, ("ACCESS_KEY", "v"), ("SECRET_KEY", "1")]).expect("three sources");
    assert_eq!(access_keys(&config), ["a", "f", "v"]);
    assert_eq!(access_keys(&load_on("", Some(WITHOUT_CREDENTIALS), &[from_file]).expect("one source")), ["f"]);
    let message = load(&[from_file, ("ACCESS_KEY", "f"), ("SECRET_KEY", "1")]).expect_err("twice");
    assert!(message.starts_with("ANABRANCH_SERVER_ACCESS_KEY: must be"), "{message}");
    std::fs::write(&path, "[[credentials]]\naccess_key = 'a'\nsecret_key = 's'").expect("written");
    let message = load(&[from_file]).expect_err("twice");
    assert!(message.contains("credentials.toml:2: credentials.access_key: must be"), "{message}");
}

#[test]
fn a_users_file_replaces_credentials_only_if_it_has_a_key() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("users.toml");
    let load = |users: &str| {
        std::fs::write(&path, users).expect("written");
        load_on("", Some(WITHOUT_CREDENTIALS), &[("USERS_FILE", path.to_str().expect("text"))])
    };
    assert!(load("users = [{ name = 'u', keys = [{ access_key = 'k', secret_key = 's' }] }]").is_ok());
    assert_eq!(load("users = [{ name = 'u' }]"), Err(format!("node.toml:1: credentials: {NO_CREDENTIALS}")));
}

#[test]
fn a_budget_above_the_memory_limit_gets_a_warning() {
    let config = load(&[("MEMORY_BUDGET_BYTES", "1073741824")]).expect("valid");
    let warnings = |limit| config.warnings(&Environment { memory_limit_bytes: Some(limit), ..Environment::default() });
    assert!(warnings(2_011 * MIB).is_empty());
    assert!(matches!(&warnings(1_024 * MIB)[..], [only] if only.contains("is 1024 MiB, but the node needs 2011 MiB")));
}
