//! The binary's output and exit codes.

use crate::harness::node;
use anabranch_catalog::FEATURE_LEVEL;
use anabranch_server::config::{EXAMPLE, NodeConfig};
use std::path::Path;
use std::process::Output;

fn anabranch(arguments: &[&str]) -> Output {
    node::command().args(arguments).output().expect("the binary starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn config_example_prints_a_valid_configuration() {
    let output = anabranch(&["config", "example"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(0), EXAMPLE.to_owned()));
    assert!(NodeConfig::from_toml(Path::new("node.toml"), &text(&output.stdout)).is_ok());
}

#[test]
fn the_version_goes_to_stdout_with_exit_code_0() {
    let output = anabranch(&["--version"]);
    assert_eq!(output.status.code(), Some(0));
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(text(&output.stdout), format!("anabranch {version} (feature level {FEATURE_LEVEL})\n"));
}

#[test]
fn the_allocator_settings_are_built_in() {
    let mut command = node::command();
    let report = text(&command.arg("--version").env("_RJEM_MALLOC_CONF", "stats_print:true").output().unwrap().stderr);
    let threshold = format!("opt.oversize_threshold: {}", if cfg!(target_arch = "aarch64") { 262144 } else { 65536 });
    for setting in [threshold.as_str(), "opt.background_thread: true", "opt.huge_arena_pac_thp: true"] {
        assert!(report.contains(setting), "{report}");
    }
}

#[test]
fn wrong_usage_goes_to_stderr_with_exit_code_2() {
    for arguments in [&[] as &[&str], &["sail"], &["config"], &["--speed", "9"]] {
        let output = anabranch(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(output.stdout.is_empty() && text(&output.stderr).contains("Usage: anabranch"), "{arguments:?}");
    }
}

/// Returns the example with the line that starts with `key` replaced by `line`, and that line's number.
fn example_with(key: &str, line: &str) -> (String, usize) {
    let position = EXAMPLE.lines().position(|known| known.starts_with(key)).expect("a key of the example");
    let lines: Vec<_> = EXAMPLE.lines().enumerate().map(|(at, old)| if at == position { line } else { old }).collect();
    (lines.join("\n"), position + 1)
}

#[test]
fn invalid_options_are_usage_errors_and_create_nothing() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data_dir = scratch.path().join("data");
    let dev = ["dev", "--data-dir", data_dir.to_str().expect("text")];
    for (option, value) in
        [("--log-filter", "anabranch=loud"), ("--otlp-endpoint", "localhost:4317"), ("--groups", "0")]
    {
        let output = anabranch(&[&dev[..], &[option, value]].concat());
        assert_eq!((output.status.code(), text(&output.stdout)), (Some(2), String::new()), "{option}");
        assert!(!output.stderr.is_empty() && !data_dir.exists(), "{option}");
    }
    for endpoint in ["127.0.0.1:4567", "ftp://127.0.0.1:4567", "http://127.0.0.1:port"] {
        let output = anabranch(&["status", "--endpoint", endpoint]);
        assert_eq!(output.status.code(), Some(2), "{endpoint}");
        assert!(text(&output.stderr).contains("an endpoint must have the form http://HOST:PORT"), "{endpoint}");
    }
}

#[test]
fn ports_beyond_65535_are_a_usage_error_and_create_nothing() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data_dir = scratch.path().join("data");
    let dev = ["dev", "--nodes", "3", "--listen", "127.0.0.1:65530", "--data-dir"];
    let output = anabranch(&[&dev[..], &[data_dir.to_str().expect("text")]].concat());
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(2), String::new()));
    let message = "error: listen must be low enough that the ports of all --nodes stay below 65536\n";
    assert!(text(&output.stderr).ends_with(message) && !data_dir.exists(), "{}", text(&output.stderr));
}

#[test]
fn an_invalid_configuration_is_a_usage_error_with_its_line() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let file = scratch.path().join("node.toml");
    for (key, line, message) in [
        ("groups", "groups = 0", "groups: must be from 1 to 1024"),
        ("log_filter", "log_filter = \"anabranch=loud\"", "log_filter: log filter \"anabranch=loud\" is not valid"),
    ] {
        let (config, number) = example_with(key, line);
        std::fs::write(&file, config).expect("written");
        let output = node::command()
            .args(["server", "--config", "node.toml"])
            .current_dir(scratch.path())
            .output()
            .expect("the binary starts");
        assert_eq!(output.status.code(), Some(2), "{line}");
        let stderr = text(&output.stderr);
        let last = stderr.lines().last().unwrap_or_default();
        assert!(last.starts_with(&format!("error: node.toml:{number}: {message}")), "{stderr}");
        assert!(!scratch.path().join("anabranch-data").exists(), "{line}");
    }
}

#[test]
fn bootstrap_and_join_flags_override_their_variables() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    // Both modes fail, with different errors: joining lacks `peer_listen`, and bootstrapping lacks the users file.
    let config = "data_dir = \"data\"\nlisten = \"127.0.0.1:0\"\nusers_file = \"users.toml\"\n\
                  credentials = [{ access_key = \"a\", secret_key = \"b\" }]";
    let (joins, bootstraps) = ("cluster.join: needs peer_listen", "cannot read users.toml");
    std::fs::write(scratch.path().join("node.toml"), config).expect("written");
    let expect = |message: &str, variables: &[(&str, &str)], options: &[&str]| {
        let mut server = node::command();
        server.args(["server", "--config", "node.toml"]).args(options).envs(variables.iter().copied());
        let output = server.current_dir(scratch.path()).output().expect("the binary starts");
        let stderr = text(&output.stderr);
        assert!(output.status.code() == Some(2) && stderr.contains(message), "{variables:?} {options:?}: {stderr}");
    };
    let (yes, no, join) =
        (("ANABRANCH_BOOTSTRAP", "true"), ("ANABRANCH_BOOTSTRAP", "false"), ("ANABRANCH_JOIN", "a:1"));
    expect(joins, &[no, join], &[]);
    expect(joins, &[no], &["--join", "a:1"]);
    expect(joins, &[yes], &["--join", "a:1"]);
    expect(bootstraps, &[join], &["--bootstrap"]);
    expect("--join cannot be used with --bootstrap", &[yes, join], &[]);
}

#[test]
fn an_unreachable_node_exits_with_1() {
    let unused = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr());
    let endpoint = format!("http://{}", unused.expect("a free port"));
    assert_eq!(anabranch(&["status", "--endpoint", &endpoint]).status.code(), Some(1));
}
