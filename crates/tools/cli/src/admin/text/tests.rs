use super::*;
use anabranch_admin_api::{HotKey, ShardEntry};

fn replica(id: u64, node: u64, state: ReplicaState, lag_entries: Option<u64>) -> ReplicaEntry {
    ReplicaEntry { id, node, state, lag_entries, down: false }
}

fn node(id: u64, state: NodeState, replicas: Option<u32>, leads: Option<u32>) -> NodeEntry {
    let addresses = vec![format!("http://127.0.0.1:{}", 4557 + 10 * id)];
    let (name, roles) = (format!("pod-{}", id - 1), vec!["storage".to_owned()]);
    NodeEntry {
        id,
        name,
        roles,
        feature_level: Some(if id == 1 { 11 } else { 8 }),
        pid: (id == 1).then_some(42),
        addresses,
        version: (id == 1).then(|| "0.2.0".to_owned()),
        state,
        replicas,
        leads,
        stored_bytes: (id == 1).then_some(3 << 29),
        free_bytes: (id == 1).then_some(20 << 30),
        ..NodeEntry::default()
    }
}

fn stream(name: &str, stored_bytes: Option<u64>) -> StreamEntry {
    StreamEntry { name: name.to_owned(), open_shards: 2, stored_bytes }
}

fn status() -> NodeStatus {
    let group = |id: u32, failure: Option<&str>| GroupStatus {
        id,
        replicas: vec![replica(7, 1, ReplicaState::Voter, Some(0))],
        leader: failure.is_none().then_some(1),
        term: 3,
        applied: Some(120),
        flushed: None,
        failure: failure.map(str::to_owned),
    };
    let shard = |n: u32| ShardEntry { stream: "orders".to_owned(), shard: format!("shardId-{n:012}"), group: 12 };
    NodeStatus {
        version: "0.2.0".to_owned(),
        cluster: "00ff".repeat(8),
        cluster_feature_level: Some(8),
        upgrade: None,
        node: 1,
        ready: false,
        reasons: vec!["disk: nearly full".to_owned()],
        uptime_seconds: 93_784,
        nodes: vec![node(1, NodeState::Active, Some(2), None)],
        groups: vec![group(0, None), group(12, Some("log poisoned"))],
        coordination_group: None,
        repairs: Vec::new(),
        balancing: Balancing::default(),
        faults: Vec::new(),
        slow: Vec::new(),
        shards: vec![shard(0), shard(1)],
        streams: vec![stream("orders", Some(3 << 29))],
        redacted: false,
    }
}

#[test]
fn the_status_has_one_aligned_row_per_group() {
    let expected = "\
cluster 00ff00ff00ff00ff00ff00ff00ff00ff, feature level 8
node 1 is not ready (disk: nearly full), up 1d 2h, version 0.2.0

NODE  PID  STATE   ZONE  REPLICAS  LEADS  STORED  FREE     NAME   ROLES    LEVEL  VERSION  ADDRESSES
1     42   active  -     2         -      1.5GiB  20.0GiB  pod-0  storage  11     0.2.0    http://127.0.0.1:4567

GROUP    LEADER  TERM  APPLIED  FLUSHED  SHARDS  REPLICAS  STATE
catalog  1       3     120      -        0       7@1       running
12       -       3     120      -        2       7@1       log poisoned

STREAM  SHARDS  STORED
orders  2       1.5GiB
";
    assert_eq!(status_to_text(&status()), expected);
}

#[test]
fn the_status_lists_the_repairs_before_its_tables() {
    let text = status_to_text(&NodeStatus { repairs: vec!["group 3 has a fault".to_owned()], ..status() });
    assert!(text.contains("version 0.2.0\nrepair: group 3 has a fault\n\nNODE"), "{text}");
}

#[test]
fn the_node_table_shows_the_progress_of_a_drain() {
    let zoned = NodeEntry { zone: "rack-1".to_owned(), ..node(1, NodeState::Draining, Some(4), Some(2)) };
    let nodes =
        [zoned, node(2, NodeState::Draining, Some(4), Some(0)), node(3, NodeState::Decommissioning, Some(1), Some(0))];
    let expected = "\
NODE  PID  STATE            ZONE    REPLICAS  LEADS  STORED  FREE     NAME   ROLES    LEVEL  VERSION  ADDRESSES
1     42   draining         rack-1  4         2      1.5GiB  20.0GiB  pod-0  storage  11     0.2.0    http://127.0.0.1:4567
2     -    drained          -       4         0      -       -        pod-1  storage  8      -        http://127.0.0.1:4577
3     -    decommissioning  -       1         0      -       -        pod-2  storage  8      -        http://127.0.0.1:4587
";
    assert_eq!(nodes_to_text(&nodes), expected);
}

#[test]
fn the_node_list_ends_with_the_feature_level_of_the_cluster() {
    let text = node_list_to_text(&NodeList { nodes: status().nodes, cluster_feature_level: Some(8) });
    assert!(text.ends_with("  11     0.2.0    http://127.0.0.1:4567\n\nthe cluster uses feature level 8\n"), "{text}");
}

#[test]
fn no_feature_level_is_shown_if_an_older_node_reports_none() {
    let json = r#"{"nodes": [{"id": 1, "pid": 7, "addresses": ["http://a:1"], "state": "active", "zone": ""}]}"#;
    let text = node_list_to_text(&serde_json::from_str(json).expect("the new fields are optional"));
    assert!(text.ends_with("  -      -        http://a:1\n"), "{text}");
    assert!(!status_to_text(&NodeStatus { cluster_feature_level: None, ..status() }).contains("feature level"));
}

#[test]
fn the_group_table_shows_replica_lag() {
    let mut group = status().groups[0].clone();
    group.replicas = vec![
        replica(7, 1, ReplicaState::Voter, Some(0)),
        replica(8, 2, ReplicaState::Voter, Some(12)),
        replica(9, 3, ReplicaState::Learner, Some(1200)),
        replica(10, 4, ReplicaState::Learner, None),
    ];
    let text = groups_to_text(&[group]);
    let row = text.lines().nth(1).expect("a row");
    assert!(row.contains("7@1, 8@2 (12 behind), 9@3 (learner, 1200 behind), 10@4 (learner)"), "{row}");
}

#[test]
fn the_json_output_round_trips() {
    let json = status().to_json();
    assert!(json.ends_with("}\n"), "{json}");
    assert_eq!(serde_json::from_str::<NodeStatus>(&json).expect("our own JSON"), status());
}

#[test]
fn the_text_sums_up_all_but_the_largest_streams() {
    let streams = (0..5_000).map(|nth| stream(&format!("s{nth}"), (nth < 4_999).then_some(1 << 10))).collect();
    let text = status_to_text(&NodeStatus { streams, ..status() });
    assert!(text.lines().count() < 40 && text.contains("s19 ") && !text.contains("s20 "), "{text}");
    assert!(text.ends_with("and 4980 more with 4.9MiB; `--output json` lists all\n"), "{text}");
}

#[test]
fn the_status_of_an_older_node_reads_without_bytes() {
    let mut json = serde_json::to_value(status()).expect("a status serializes");
    json.as_object_mut().expect("an object").remove("streams");
    json["nodes"][0].as_object_mut().expect("an object").retain(|key, _| !key.ends_with("_bytes"));
    let older: NodeStatus = serde_json::from_value(json).expect("the new fields are optional");
    assert_eq!((older.streams.len(), older.nodes[0].stored_bytes, older.nodes[0].free_bytes), (0, None, None));
}

#[test]
fn a_size_is_shown_in_its_largest_unit() {
    assert_eq!([0, 1_023, 1_024, 5 << 39, u64::MAX].map(size), ["0B", "1023B", "1.0KiB", "2.5TiB", "16.0EiB"]);
}

#[test]
fn uptime_is_shown_in_its_two_largest_units() {
    for (seconds, text) in
        [(0, "0s"), (59, "59s"), (61, "1m 1s"), (3_600, "1h 0m"), (86_399, "23h 59m"), (90_000, "1d 1h")]
    {
        assert_eq!(uptime(seconds), text);
    }
}

#[test]
fn the_hot_shard_table_shows_hot_keys() {
    let key = |partition_key: Option<&str>| HotKey {
        hash_key: "98765".to_owned(),
        load_percent: 171,
        partition_key: partition_key.map(str::to_owned),
    };
    let shard = |number: u32, hot_key: Option<HotKey>| HotShard {
        stream: "orders".to_owned(),
        shard: format!("shardId-{number:012}"),
        load_percent: 180,
        refused_per_second: 812,
        hot_key,
    };
    let shards = vec![shard(0, None), shard(7, Some(key(None))), shard(8, Some(key(Some("all\u{1b}[2J"))))];
    let mut report = HotShards { shards, unknown: 0 };
    let expected = "\
STREAM  SHARD                 LOAD  REFUSED/S  HOT KEY  ITS LOAD  PARTITION KEY
orders  shardId-000000000000  180%  812        -        -         -
orders  shardId-000000000007  180%  812        98765    171%      -
orders  shardId-000000000008  180%  812        98765    171%      all\\u{1b}[2J
";
    assert_eq!(hot_shards_to_text(&report), expected);
    report.unknown = 2;
    let unknown = "\nload unknown for 2 shards: their groups do not respond, or shard limits are off\n";
    assert_eq!(hot_shards_to_text(&report), format!("{expected}{unknown}"));
}

#[test]
fn the_status_shows_splits_moves_and_the_bytes_left() {
    let balancing = Balancing {
        paused: true,
        splits: vec![SplitEntry { group: 2, child: 7, shards: 4 }],
        moves: vec![
            MoveEntry { group: 3, from: Some(1), to: 4, bytes: Some(1 << 30) },
            MoveEntry { group: 5, from: None, to: 6, bytes: None },
        ],
        moves_waiting: 3,
        bytes_left: 7 << 29,
        cancelled_splits: vec!["a split was cancelled".to_owned()],
    };
    let text = status_to_text(&NodeStatus { balancing, ..status() });
    let lines: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("balance: ")).collect();
    let expected = [
        "paused until `anabranch balance resume`",
        "group 2 is splitting: the new group 7 gets 4 of its shards",
        "group 3 (1.0GiB) is moving from node 1 to node 4",
        "group 5 is being copied to node 6",
        "about 3.5GiB left to copy, in 5 moves",
        "a split was cancelled",
    ];
    assert_eq!(lines, expected);
}
