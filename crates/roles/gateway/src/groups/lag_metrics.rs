//! The lag of all consumer groups as Prometheus gauges. It is measured from checkpoints, so it grows when every worker is
//! down.

use crate::coordination;
use crate::gateway::Gateway;
use anabranch_api::{GroupSelector, GroupSummary, Principal, RequestContext, StreamSelector};
use anabranch_coordination::{Query, Reply};
use anabranch_types::{AccountId, ConsumerName, GroupId, Monotonic, Region, RequestId};
use parking_lot::Mutex;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

const LAG: &str = "anabranch_consumer_group_lag_seconds";
const WORKERS: &str = "anabranch_consumer_group_workers";
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// The latest measurement as Prometheus text. It is replaced whole, so the series of a deleted group disappear.
pub(crate) type LagMetrics = Arc<Mutex<String>>;

/// Measures while this node leads the coordination group, so that one node reports each group.
pub(crate) async fn measure_lag(gateway: &Gateway, leads: impl Fn(GroupId) -> bool) {
    loop {
        gateway.env.sleep(MEASURE_EVERY).await;
        let is_leader = gateway.view.load().map.coordination_group().is_some_and(&leads);
        let text = if is_leader { measure(gateway).await } else { None };
        *gateway.lag_metrics.lock() = text.unwrap_or_default();
    }
}

async fn measure(gateway: &Gateway) -> Option<String> {
    // Only the account matters: nothing is authorized, and no ARN is printed.
    let mut context = RequestContext {
        request_id: RequestId(0),
        principal: Principal::of_access_key(""),
        account: AccountId::DEFAULT,
        region: Region::parse("us-east-1")?,
        deadline: Monotonic::MAX,
        numbering: anabranch_api::Numbering::None,
        stream_uid: None,
    };
    let Ok(Reply::Groups(groups)) = coordination::query(gateway, &context, Query::ListGroups(None)).await else {
        return None;
    };
    let mut lags =
        format!("# HELP {LAG} Age of the oldest record after the group's checkpoints.\n# TYPE {LAG} gauge\n");
    let mut counts = format!("# HELP {WORKERS} Workers in the group.\n# TYPE {WORKERS} gauge\n");
    for GroupSummary { key, workers, .. } in groups {
        let Some(map) = gateway.view.load().map.stream(key.stream).cloned() else { continue };
        context.account = map.stream.account;
        let (stream, name) =
            (StreamSelector { name: Some(map.stream.name.clone()), arn: None }, ConsumerName::new(&key.name).ok()?);
        // Neither name can contain a character that a label would have to escape.
        let labels = format!("{{stream=\"{}\",group=\"{name}\"}}", map.stream.name);
        writeln!(counts, "{WORKERS}{labels} {workers}").ok()?;
        let Ok(group) = super::describe(gateway, &context, &GroupSelector { stream, name }).await else { continue };
        if let Some(lag) = group.shards.iter().filter_map(|shard| shard.lag).max() {
            writeln!(lags, "{LAG}{labels} {}", lag.as_secs_f64()).ok()?;
        }
    }
    Some(lags + &counts)
}
