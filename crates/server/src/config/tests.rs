use super::*;
use std::path::Path;

fn parse(text: &str) -> Result<NodeConfig, ConfigError> {
    NodeConfig::from_toml(Path::new("node.toml"), text)
}

/// Returns the error for the example with `key = …` replaced by `line`.
fn rejection(key: &str, line: &str) -> String {
    let position = EXAMPLE.lines().position(|known| known.starts_with(key)).expect("a key of the example");
    let changed: Vec<_> =
        EXAMPLE.lines().enumerate().map(|(at, old)| if at == position { line } else { old }).collect();
    let error = parse(&changed.join("\n")).expect_err(line).to_string();
    error.replace(&format!("node.toml:{}: ", position + 1), "HERE ")
}

#[test]
fn the_example_is_valid() {
    let config = parse(EXAMPLE).expect("the example");
    assert_eq!(config.data_dir, DataDirChoice::Kept(PathBuf::from(DATA_DIR_DEFAULT)));
    assert_eq!((config.listen, config.tls_listen), (LISTEN_DEFAULT, Some(TLS_LISTEN_DEFAULT)));
    assert_eq!((config.groups, config.drain_timeout), (GROUPS_DEFAULT, DRAIN_TIMEOUT_DEFAULT));
}

#[test]
fn the_example_shows_the_defaults() {
    let config = parse(EXAMPLE).expect("the example");
    assert_eq!(config.log, LogConfig::default());
    assert_eq!(config.snapshot_bytes_per_second, SNAPSHOT_BYTES_PER_SECOND_DEFAULT);
    assert_eq!(config.storage, StorageConfig::default());
    assert_eq!(config.replace_down_after, Some(REPLACE_DOWN_AFTER_DEFAULT));
    assert_eq!(config.memory, MemoryConfig::default());
    assert_eq!((config.call_limits, config.quotas), (CallLimits::Aws, QuotaConfig::default()));
    assert_eq!(config.calls_per_second, CallsPerSecond::default());
    assert_eq!(config.telemetry, TelemetryConfig::default());
    assert_eq!((config.account, config.limits), (AccountId::DEFAULT, ShardLimits::default()));
}

#[test]
fn the_optional_keys_of_the_example_are_valid() {
    let commented = [
        "[tls]",
        "certificate =",
        "key =",
        "client_authority =",
        "otlp_endpoint =",
        "peer_listen =",
        "advertise_peer =",
        "zone =",
        "key_file =",
    ];
    let uncomment = |line: &str| {
        let bare = line.strip_prefix("# ").filter(|bare| commented.iter().any(|start| bare.starts_with(start)));
        bare.unwrap_or(line).to_owned()
    };
    let full = EXAMPLE.lines().map(uncomment).collect::<Vec<_>>().join("\n");
    let config = parse(&full).expect("the example with every key");
    let tls = config.tls.expect("uncommented");
    assert_eq!(tls.key, PathBuf::from("/etc/anabranch/tls.key"));
    assert_eq!(tls.client_authority, Some(PathBuf::from("/etc/anabranch/clients.crt")));
    assert_eq!(config.telemetry.otlp_endpoint.as_ref().map(OtlpEndpoint::as_str), Some("http://localhost:4317"));
    assert_eq!(config.key_file, KeyFileChoice::Given(PathBuf::from("/etc/anabranch/master-keys")));
    assert_eq!(config.peer_listen.map(|address| address.port()), Some(4569));
    assert_eq!((config.advertise_peer, config.zone.as_str()), (Some(host("node-1.example:4569")), "rack-1"));
}

/// Returns the example with the lines that begin with one of `starts` uncommented.
fn example_uncommenting(starts: &[&str]) -> String {
    let uncomment = |line: &str| {
        let bare = line.strip_prefix("# ").filter(|bare| starts.iter().any(|start| bare.starts_with(start)));
        bare.unwrap_or(line).to_owned()
    };
    EXAMPLE.lines().map(uncomment).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_examples_alternatives_to_bootstrap_are_valid() {
    let config = parse(&example_uncommenting(&["peer_listen =", "join ="])).expect("it joins");
    assert_eq!(config.cluster, ClusterStart::Join(vec![host("node-1.example:4569"), host("node-2.example:4569")]));
    let config = parse(&example_uncommenting(&["peer_listen =", "node_id =", "nodes ="])).expect("a list");
    let ClusterStart::Static { own, nodes } = config.cluster else { panic!("{:?}", config.cluster) };
    assert_eq!((own, nodes.len()), (NodeId(1), 3));
}

#[test]
fn a_minimal_configuration_gets_defaults() {
    let minimal = "data_dir = \"d\"\nlisten = \"[::1]:0\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]";
    let config = parse(minimal).expect("all that is required");
    assert_eq!((config.tls_listen, config.groups), (None, GROUPS_DEFAULT));
}

#[test]
fn call_limits_defaults_to_the_value_of_limits() {
    let minimal =
        "data_dir = \"d\"\nlisten = \"[::1]:0\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]\n";
    let calls = |more: &str| parse(&format!("{minimal}{more}")).expect("known keys").call_limits;
    assert_eq!(calls(""), CallLimits::Aws);
    assert_eq!(calls("limits = \"off\""), CallLimits::Off);
    assert_eq!(calls("limits = \"off\"\ncall_limits = \"aws\""), CallLimits::Aws);
    assert_eq!(calls("call_limits = \"off\""), CallLimits::Off);
}

#[test]
fn the_rate_of_a_limited_operation_is_configurable() {
    let other = parse(&EXAMPLE.replace("CreateStream = 5", "CreateStream = 50")).expect("a number");
    let mut expected = CallsPerSecond::default();
    expected.set("CreateStream", std::num::NonZeroU32::new(50).expect("from 1")).expect("counted");
    assert_eq!(other.calls_per_second, expected);
    let message = rejection("CreateStream", "PutRecord = 5");
    assert!(message.contains("\"PutRecord\" is not a rate-limited operation"), "{message}");
    let message = rejection("CreateStream", "CreateStream = 0");
    assert!(message.starts_with("HERE CreateStream: invalid value"), "{message}");
}

#[test]
fn an_unknown_key_is_reported_with_its_line() {
    let message = rejection("groups", "gruops = 4");
    assert!(message.starts_with("HERE gruops: unknown field `gruops`, expected one of "), "{message}");
    let message = rejection("segment_bytes", "segment_size = 4");
    assert!(message.starts_with("HERE segment_size: unknown field `segment_size`"), "{message}");
}

#[test]
fn a_value_of_the_wrong_type_is_reported_with_its_line_and_key() {
    assert!(rejection("groups", "groups = \"four\"").starts_with("HERE groups: invalid type"));
    assert!(rejection("listen", "listen = \"localhost\"").starts_with("HERE listen: "));
    assert_eq!(rejection("account", "account = \"12\""), "HERE account: an account ID must be a string of 12 digits");
    assert!(rejection("limits", "limits = \"on\"").starts_with("HERE limits: unknown variant `on`"));
    assert_eq!(
        rejection("log_format", "log_format = \"xml\""),
        "HERE log_format: the log format must be text or json, not \"xml\""
    );
    assert!(rejection("groups", "groups = ").starts_with("HERE groups: "));
}

#[test]
fn a_syntax_error_points_out_pasted_characters() {
    for line in ["limits =\u{a0}'aws'", "limits = \u{201c}aws\u{201d}"] {
        assert!(rejection("limits", line).ends_with("a typographic quote or a non-breaking space)"), "{line}");
    }
}

#[test]
fn a_missing_key_is_named() {
    let message = rejection("data_dir", "");
    assert!(message.contains("missing field `data_dir`"), "{message}");
    let message = rejection("secret_key", "");
    assert!(message.contains("missing field `secret_key`"), "{message}");
}

#[test]
fn an_invalid_value_is_reported_with_its_line_key_and_rule() {
    assert_eq!(rejection("groups", "groups = 0"), "HERE groups: must be from 1 to 1024");
    assert_eq!(rejection("shards", "shards = 0"), "HERE quotas.shards: must be from 1 to 1000000");
    assert_eq!(
        rejection("consumers_per_stream", "consumers_per_stream = 1001"),
        "HERE quotas.consumers_per_stream: must be from 1 to 1000"
    );
    for (key, value, rule) in [
        ("on_demand_streams", 0, "must be from 1 to 1000000"),
        ("stream_mode_changes_per_day", 3, "must be from 0 to 2"),
        ("shard_count_updates_per_day", 11, "must be from 0 to 10"),
        ("shard_count_update_target", 20_001, "must be from 1 to 20000"),
    ] {
        assert_eq!(rejection(key, &format!("{key} = {value}")), format!("HERE quotas.{key}: {rule}"));
    }
    assert_eq!(
        rejection("tls_listen", "tls_listen = \"127.0.0.1:4567\""),
        "HERE tls_listen: must not be the same as listen"
    );
    assert_eq!(
        rejection("drain_timeout_seconds", "drain_timeout_seconds = 0"),
        "HERE drain_timeout_seconds: must be at least 1"
    );
    assert_eq!(
        rejection("# memtable_bytes", "memtable_bytes = 100663297"),
        "HERE memory.memtable_bytes: must be at most a quarter of memory.budget_bytes"
    );
    assert_eq!(
        rejection("segment_bytes", "segment_bytes = 1"),
        "HERE log.segment_bytes: must be from 50331648 to 1073741824"
    );
    assert_eq!(rejection("bucket_bytes", "bucket_bytes = 1"), "HERE storage.bucket_bytes: must be at least 1048576");
    assert!(rejection("access_key", "access_key = \"a b\"").starts_with("HERE credentials.access_key: must be "));
}

/// Returns the error for a minimal file followed by `more`, which starts on line 4.
fn rejection_of(more: &str) -> String {
    let minimal = "data_dir = \"d\"\nlisten = \"[::1]:1\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]";
    parse(&format!("{minimal}\n{more}")).expect_err(more).to_string()
}

#[test]
fn a_violation_is_located_in_any_toml_key_syntax() {
    for text in ["log.segment_bytes = 1", "log = { segment_bytes = 1 }", "\"log\".segment_bytes = 1"] {
        assert!(rejection_of(text).starts_with("node.toml:4: log.segment_bytes: must be "), "{text}");
    }
    assert!(rejection_of("log.quota_bytes = 1").starts_with("node.toml:4: log.quota_bytes: must be from 16777216 "));
    assert!(rejection_of("[log]\n\n# small\nsegment_bytes = 1").starts_with("node.toml:7: log.segment_bytes: "));
}

#[test]
fn a_violation_of_an_omitted_key_is_located_at_its_table() {
    let message = rejection_of("\n[memory]\nbudget_bytes = 67108864\n[tls]\ncertificate = \"c\"\nkey = \"k\"");
    assert_eq!(message, "node.toml:7: tls: needs tls_listen");
    let text = with_cluster("zone = \"a\"");
    let overrides = ConfigOverrides { start: Some(ClusterStart::Join(vec![host("a:1")])), ..Default::default() };
    let error = NodeConfig::from_sources(Some((Path::new("node.toml"), &text)), overrides).expect_err("no listener");
    assert_eq!(error.to_string(), "node.toml:4: cluster.join: needs peer_listen");
}

#[test]
fn a_server_without_credentials_is_rejected() {
    let incomplete = "data_dir = \"d\"\nlisten = \"[::1]:0\"\ncredentials = []";
    assert_eq!(
        parse(incomplete).expect_err("no credentials").to_string(),
        format!("node.toml:3: credentials: {NO_CREDENTIALS}")
    );
}

#[test]
fn a_duplicate_access_key_is_reported_at_its_second_occurrence() {
    let twice = "[[credentials]]\naccess_key = \"anabranch\"\nsecret_key = \"other\"\n";
    let error = parse(&format!("{EXAMPLE}{twice}")).expect_err("the key is listed twice").to_string();
    let line = EXAMPLE.lines().count() + 2;
    assert!(error.starts_with(&format!("node.toml:{line}: credentials.access_key: must be ")), "{error}");
}

#[test]
fn invalid_telemetry_settings_are_reported_with_their_line() {
    let message = rejection("log_filter", "log_filter = \"anabranch=loud\"");
    assert!(message.starts_with("HERE log_filter: log filter \"anabranch=loud\" is not valid"), "{message}");
    let message = rejection("log_format", "otlp_endpoint = \"localhost:4317\"");
    assert!(
        message.starts_with("HERE otlp_endpoint: otlp endpoint \"localhost:4317\" is not of the form"),
        "{message}"
    );
}

#[test]
fn no_output_shows_a_secret() {
    let config = parse(EXAMPLE).expect("the example");
    assert!(!format!("{config:?}").contains("replace-this-secret"));
    for line in ["secret_key = 7777777", "secret_key = 7777777.5", "secret_key = [7777777]", "secret_key = 7777777 x"] {
        let message = rejection("secret_key", line);
        assert!(!message.contains("7777777"), "{message}");
    }
    assert_eq!(rejection("secret_key", "secret_key = \"\""), "HERE secret_key: a secret must be 1 to 128 bytes");
}

#[test]
fn credentials_of_the_wrong_type_are_rejected_without_being_quoted() {
    for written in [
        "\"KEY:SECRET, expected SECRET\"",
        "[\"KEY:SECRET\"]",
        "[7777777]",
        "[{ access_key = 7777777, secret_key = \"SECRET\" }]",
    ] {
        let text = format!("data_dir = \"d\"\nlisten = \"[::1]:0\"\ncredentials = {written}");
        let message = parse(&text).expect_err(written).to_string();
        assert!(message.starts_with("node.toml:3: credentials: invalid type: "), "{message}");
        assert!(!message.contains("SECRET") && !message.contains("7777777"), "{message}");
    }
}

#[test]
fn a_missing_file_is_named() {
    let error =
        NodeConfig::from_file(Path::new("/nowhere/node.toml"), ConfigOverrides::default()).expect_err("no file");
    assert_eq!(error.to_string(), "cannot read /nowhere/node.toml");
}

#[test]
fn the_example_is_a_standalone_node_that_never_bootstraps_by_itself() {
    let config = parse(EXAMPLE).expect("the example");
    assert_eq!((config.cluster, config.peer_listen, config.zone.as_str()), (ClusterStart::Existing, None, ""));
}

#[test]
fn a_server_does_not_bootstrap_by_default() {
    let minimal = "data_dir = \"d\"\nlisten = \"[::1]:0\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]";
    assert_eq!(parse(minimal).expect("all that is required").cluster, ClusterStart::Existing);
}

fn host(text: &str) -> HostPort {
    text.parse().expect(text)
}

/// Returns a minimal file with a `[cluster]` table whose first key is on line 5.
fn with_cluster(keys: &str) -> String {
    let minimal = "data_dir = \"d\"\nlisten = \"[::1]:1\"\ncredentials = [{ access_key = \"a\", secret_key = \"b\" }]";
    format!("{minimal}\n[cluster]\n{keys}")
}

#[test]
fn the_replacement_of_down_nodes_has_a_default_and_is_turned_off_by_zero() {
    let after = |keys: &str| parse(&with_cluster(keys)).expect("valid").replace_down_after.map(|after| after.as_secs());
    let set = |seconds: u32| after(&format!("replace_down_after_seconds = {seconds}"));
    assert_eq!([after(""), set(3), set(0)], [Some(900), Some(3), None]);
}

#[test]
fn connections_have_a_lifetime_in_a_cluster_unless_it_is_zero() {
    let seconds = |keys: &str| parse(&with_cluster(keys)).expect("valid").connection_lifetime.map(|it| it.as_secs());
    let peer = "peer_listen = '127.0.0.1:2'";
    let set = |value: u32| seconds(&format!("{peer}\nconnection_lifetime_seconds = {value}"));
    assert_eq!([seconds(""), seconds(peer), set(3), set(0)], [None, Some(120), Some(3), None]);
}

#[test]
fn the_keys_of_a_cluster_reach_the_configuration() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let secret = scratch.path().join("secret");
    std::fs::write(&secret, "sixteen bytes or more\n").expect("written");
    let keys = format!(
        "peer_listen = \"0.0.0.0:4569\"\nadvertise_peer = \"a:4569\"\nzone = \"rack-1\"\njoin = [\"b:1\", \"c:2\"]\nsecret_file = {secret:?}"
    );
    let config = parse(&with_cluster(&keys)).expect("all keys");
    assert_eq!(config.cluster, ClusterStart::Join(vec![host("b:1"), host("c:2")]));
    assert_eq!((config.advertise_peer, config.zone.as_str()), (Some(host("a:4569")), "rack-1"));
    assert_eq!(config.secret, PeerSecret::new(b"sixteen bytes or more").ok());
}

/// Returns a configuration with a static list of nodes 3 and 7, in which this node is `own`.
fn static_list(own: u64) -> String {
    with_cluster(&format!(
        "peer_listen = \"127.0.0.1:2\"\nnode_id = {own}\nnodes = [\n{{ id = 3, peer = \"c:1\" }},\n{{ id = 7, peer = \"a:1\" }},\n]"
    ))
}

#[test]
fn a_node_advertises_its_address_from_the_static_list() {
    let config = parse(&static_list(7)).expect("a list");
    let bound = "127.0.0.1:2".parse().expect("an address");
    assert_eq!(config.advertised_peer(bound), "a:1");
    let ClusterStart::Static { own, nodes } = &config.cluster else { panic!("{config:?}") };
    assert_eq!((*own, nodes.len(), nodes[0].id), (NodeId(7), 2, NodeId(3)));
    let alone = NodeConfig { cluster: ClusterStart::Bootstrap, ..config };
    assert_eq!(alone.advertised_peer(bound), "127.0.0.1:2");
    let advertised = NodeConfig { advertise_peer: Some(host("b:1")), ..alone };
    assert_eq!(advertised.advertised_peer(bound), "b:1");
}

#[test]
fn an_invalid_static_list_is_reported_at_the_offending_entry() {
    let rejection = |text: &str| parse(text).expect_err(text).to_string();
    assert_eq!(rejection(&static_list(5)), "node.toml:6: cluster.node_id: must be the id of an entry in nodes");
    let twice = static_list(3).replace("id = 7", "id = 3");
    assert_eq!(rejection(&twice), "node.toml:9: cluster.nodes.id: must be unique and at least 1");
    let zero = static_list(7).replace("id = 3", "id = 0");
    assert_eq!(rejection(&zero), "node.toml:8: cluster.nodes.id: must be unique and at least 1");
    let same = static_list(7).replace("c:1", "a:1");
    assert_eq!(rejection(&same), "node.toml:9: cluster.nodes.peer: must be unique");
    let odd = static_list(7).replace("c:1", "c");
    assert_eq!(rejection(&odd), "node.toml:8: an address must have the form HOST:PORT (got \"c\")");
    let incomplete = static_list(7).replace("node_id = 7", "");
    assert!(rejection(&incomplete).starts_with("node.toml:8: cluster.nodes: has no entry for the host name"));
    let elsewhere = format!("{}\nadvertise_peer = \"c:1\"", static_list(7));
    assert_eq!(rejection(&elsewhere), "node.toml:11: cluster.advertise_peer: must match this node's entry in nodes");
}

#[test]
fn conflicting_cluster_keys_are_reported_with_line_and_rule() {
    let list = "nodes = [{ id = 1, peer = \"a:1\" }]";
    for (keys, expected) in [
        ("peer_listen = \"0.0.0.0:1\"", "5: cluster.peer_listen: needs secret_file unless it is a loopback address"),
        ("peer_listen = \"[::1]:1\"", "5: cluster.peer_listen: must not be the same as listen or tls_listen"),
        ("advertise_peer = \"a:1\"", "5: cluster.advertise_peer: needs peer_listen"),
        ("join = [\"a:1\"]", "5: cluster.join: needs peer_listen"),
        ("election_timeout_ms = 199", "5: cluster.election_timeout_ms: must be from 200 to 5000"),
        ("election_timeout_ms = 5001", "5: cluster.election_timeout_ms: must be from 200 to 5000"),
        (
            "snapshot_bytes_per_second = 1000",
            "5: cluster.snapshot_bytes_per_second: must be at least 1048576, or 0 for no limit",
        ),
        ("zone = \"a b\"", "5: cluster.zone: must be at most 64 characters of [A-Za-z0-9._-]"),
        ("bootstrap = true\njoin = [\"a:1\"]", "6: cluster.join: cannot be used with bootstrap"),
        (&format!("bootstrap = true\n{list}"), "6: cluster.nodes: cannot be used with bootstrap"),
        (&format!("join = [\"a:1\"]\n{list}"), "6: cluster.nodes: cannot be used with join"),
        ("node_id = 1", "5: cluster.node_id: needs nodes"),
        (&format!("node_id = 1\n{list}"), "6: cluster.nodes: needs peer_listen"),
    ] {
        let message = parse(&with_cluster(keys)).expect_err(keys).to_string();
        assert_eq!(message, format!("node.toml:{expected}"));
    }
    let message = parse(&with_cluster("secret_file = \"/nowhere/secret\"")).expect_err("no file").to_string();
    assert!(message.starts_with("node.toml:5: cluster.secret_file: names a file that cannot be read"), "{message}");
}

#[test]
fn a_wildcard_peer_address_requires_advertise_peer() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let secret = scratch.path().join("secret");
    std::fs::write(&secret, "sixteen bytes or more").expect("written");
    let keys = format!("secret_file = {secret:?}\npeer_listen = \"0.0.0.0:1\"");
    let message = parse(&with_cluster(&keys)).expect_err("no other node finds it").to_string();
    assert_eq!(message, "node.toml:6: cluster.peer_listen: needs advertise_peer if it is a wildcard address");
    assert!(parse(&with_cluster(&format!("{keys}\nadvertise_peer = \"a:1\""))).is_ok());
}

#[test]
fn the_command_line_overrides_how_the_file_starts_a_cluster() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let file = scratch.path().join("node.toml");
    std::fs::write(&file, static_list(7)).expect("written");
    let start = Some(ClusterStart::Join(vec![host("z:1")]));
    let overrides = ConfigOverrides { start: start.clone(), ..ConfigOverrides::default() };
    let config = NodeConfig::from_file(&file, overrides).expect("read");
    assert_eq!(Some(config.cluster), start);
}

#[test]
fn peer_tls_is_required_by_default_and_needs_the_cluster_secret() {
    let text = example_uncommenting(&["peer_listen =", "tls.certificate =", "tls.key =", "tls.authority ="]);
    let error = parse(&text).expect_err("there is no secret").to_string();
    assert!(error.contains("cluster.tls") && error.contains("needs a cluster secret"), "{error}");
    let secret = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(secret.path(), "sixteen bytes or more").expect("written");
    let text = text.replace("\n[cluster]\n", &format!("\n[cluster]\nsecret_file = {:?}\n", secret.path()));
    let mode = |text: &str| parse(text).map(|config| config.peer_tls.expect("uncommented").mode).ok();
    assert_eq!(mode(&text), Some(PeerTlsMode::Require));
    assert_eq!(mode(&text.replace("# tls.mode = \"require\"", "tls.mode = \"accept\"")), Some(PeerTlsMode::Accept));
    assert_eq!(mode(&text.replace("# tls.mode = \"require\"", "tls.mode = \"off\"")), None);
}
