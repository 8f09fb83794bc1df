//! The JSON documents that a node serves to the admin commands: those of the admin API, and `GET /status`.
//!
//! Commands and nodes work with those of the last release. A response may gain optional fields, and nothing else may
//! change. Every request is idempotent, so a command may repeat it on another node.
//!
//! ```text
//! POST /admin/v1/health       {}                                    {"nodes": 3, …, "problems": []}
//! POST /admin/v1/node/list    {}                                    {"nodes": [node, …], …}
//! POST /admin/v1/node/state   {"node": 3, "state": "draining"}      {}
//! POST /admin/v1/node/scale-in {"node": 3}                          {}
//! POST /admin/v1/node/rejoin  {}                                    {}
//! POST /admin/v1/node/clock-plan {"now_ms": 1742000000000}          {"deleted": [records, …], …}
//! POST /admin/v1/group/list   {}                                    {"groups": [group, …]}
//! POST /admin/v1/group/verify {}                                    {"groups": [comparison, …]}
//! POST /admin/v1/group/move   {"group": 4, "from": 1, "to": 3}      {}
//! POST /admin/v1/group/split  {"group": 4, "newest_group": 6}       {"group": 4, "child": 7}
//! POST /admin/v1/group/split-state {"group": 4, "child": 7}         {"state": "finished"}
//! POST /admin/v1/balance/state {"paused": true}                     {}
//! POST /admin/v1/group/recover {"lost_nodes": [4, 5]}               {"plan": {…}, …}
//! POST /admin/v1/shard/hot    {}                                    {"shards": [hot shard, …], "unknown": 0}
//! POST /admin/v1/upgrade/finish {}                                  {"cluster_feature_level": 18}
//! POST /admin/v1/backup       binary, see `anabranch-backup`        binary
//! ```
//! Nodes and groups have the same form as in `/status`. An error is `{"error": code, "message": text}`, with 400
//! BadRequest, 404 NotFound, 409 Refused, 501 NotServed or 503 Unavailable. The HTTP server authenticates the caller.

mod balancing;
mod calls;
mod finding;
mod health;
mod recovery;
mod status;

pub use balancing::*;
pub use calls::*;
pub use finding::*;
pub use health::*;
pub use recovery::*;
pub use status::*;
