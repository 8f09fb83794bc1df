//! The admin commands, against a running node.

use crate::harness::node::{self, Node};
use std::net::SocketAddr;
use std::process::Output;

/// Runs `anabranch` against the node at `address`. `credentials` replace any in the test's environment.
fn anabranch(arguments: &[&str], address: SocketAddr, credentials: &[(&str, &str)]) -> Output {
    let mut command = node::command();
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_DEFAULT_REGION"] {
        command.env_remove(name);
    }
    command.args(arguments).arg("--endpoint").arg(format!("http://{address}")).envs(credentials.iter().copied());
    command.output().expect("the binary starts")
}

/// Exit code and last line on stderr.
fn failure(arguments: &[&str], address: SocketAddr, credentials: &[(&str, &str)]) -> (Option<i32>, String) {
    let output = anabranch(arguments, address, credentials);
    assert!(output.stdout.is_empty(), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), stderr.lines().last().unwrap_or_default().to_owned())
}

#[test]
fn a_node_lists_itself_and_its_groups_and_the_last_node_cannot_drain() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(scratch.path(), &[]);
    let address = node.ready();
    let stdout_of = |arguments: &[&str]| {
        let output = anabranch(arguments, address, &[]);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    assert!(stdout_of(&["node", "ls"]).contains("active"));
    let groups: serde_json::Value =
        serde_json::from_str(&stdout_of(&["group", "ls", "--output", "json"])).expect("JSON");
    assert_eq!(groups["groups"].as_array().map(Vec::len), Some(5), "{groups}");
    for leaving in ["drain", "decommission"] {
        let (code, reason) = failure(&["node", leaving, "1"], address, &[]);
        assert!(code == Some(1) && reason.ends_with("node 1 is the last active one"), "{reason}");
    }
    assert_eq!(stdout_of(&["node", "undrain", "1"]), "node 1 is active\n");
    node.stop();
}

#[test]
fn waiting_for_a_decommission_through_the_same_node_is_rejected() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(scratch.path(), &[]);
    let address = node.ready();
    // The CLI fails before it contacts the catalog, which would reject removing the last active node.
    let (code, reason) = failure(&["node", "decommission", "1", "--wait"], address, &[]);
    assert!(code == Some(1) && reason.contains("use --endpoint to connect to another node"), "{reason}");
    node.stop();
}

#[test]
fn operations_on_missing_nodes_and_groups_name_them() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(scratch.path(), &[]);
    let address = node.ready();
    for (arguments, reason) in [
        (&["node", "drain", "7"] as &[&str], "there is no node 7"),
        (&["node", "decommission", "7"], "there is no node 7"),
        (&["group", "move", "99", "--from", "1", "--to", "2"], "there is no data group 99"),
        (&["group", "move", "1", "--from", "2", "--to", "1"], "there is no replica of group 1 on node 2"),
        (&["group", "move", "1", "--from", "1", "--to", "7"], "node 7"),
    ] {
        let (code, message) = failure(arguments, address, &[]);
        assert!(code == Some(1) && message.contains(reason), "{arguments:?}: {message}");
    }
    node.stop();
}

#[test]
fn a_server_accepts_only_signed_admin_requests() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let file = scratch.path().join("node.toml");
    let config = format!(
        "data_dir = {:?}\nlisten = \"127.0.0.1:0\"\ntls_listen = \"127.0.0.1:0\"\n\
         credentials = [{{ access_key = \"operator\", secret_key = \"of this cluster\" }}]\n",
        scratch.path().join("data")
    );
    std::fs::write(&file, config).expect("written");
    let mut node = Node::start_by(node::command().args(["server", "--bootstrap", "--config"]).arg(&file));
    let address = node.ready();

    let (key, secret) = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY");
    let undrain = ["node", "undrain", "1"];
    let done = anabranch(&undrain, address, &[(key, "operator"), (secret, "of this cluster")]);
    assert!(done.status.success(), "{done:?}");
    let (code, message) = failure(&undrain, address, &[(key, "operator"), (secret, "of another one")]);
    assert!(code == Some(1) && message.contains("signature"), "{message}");
    let (code, message) = failure(&undrain, address, &[]);
    assert!(code == Some(1) && message.contains("rejected the request"), "{message}");
    let (code, message) = failure(&undrain, address, &[(key, "operator")]);
    assert!(code == Some(1) && message.contains("AWS_SECRET_ACCESS_KEY is not"), "{message}");
    node.stop();
}

#[test]
fn invalid_node_and_group_ids_are_usage_errors() {
    let address = "127.0.0.1:1".parse().expect("an address");
    for arguments in [
        &["node"] as &[&str],
        &["node", "drain"],
        &["node", "drain", "0"],
        &["node", "drain", ""],
        &["group", "move", "4", "--from", "1"],
        &["group", "move", "all", "--from", "1", "--to", "2"],
        &["group", "move", "catalog", "--from", "1", "--to", "2"],
    ] {
        let output = anabranch(arguments, address, &[]);
        assert_eq!(output.status.code(), Some(2), "{arguments:?} {output:?}");
    }
}
