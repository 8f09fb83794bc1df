//! The lag of all consumer groups and KCL applications as Prometheus gauges. It is measured from checkpoints, so it
//! grows when every worker is down.
//!
//! No name of a stream, group or table contains a character that a label would have to escape.

use super::describe::describe_lags;
use super::kcl::{ApplicationLag, Survey};
use crate::coordination;
use crate::gateway::Gateway;
use crate::monitoring::Gauge;
use anabranch_coordination::{Query, Reply};
use anabranch_service::{GroupSelector, GroupSummary, Principal, RequestContext, StreamSelector};
use anabranch_types::{AccountId, ConsumerName, GroupId, Monotonic, Region, RequestId, StreamName};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const MEASURE_GROUPS_EVERY: Duration = Duration::from_secs(5);
/// A group's lag costs one read for each shard. This pause keeps all of them near a hundredth of a core.
const PAUSE_PER_SHARD: Duration = Duration::from_millis(24);
/// The alert rules ignore a change of a lag that is smaller than this.
const PAUSE_MAX: Duration = Duration::from_secs(120);
const MEASURE_TABLES_EVERY: Duration = Duration::from_secs(60);
/// As many as a cluster can have groups.
const KCL_SERIES_MAX: usize = anabranch_lease::limits::GROUPS_MAX;

/// The latest measurements as Prometheus text. Each is replaced whole, so the series of a deleted reader disappear.
#[derive(Default)]
pub(crate) struct LagMetrics {
    groups: Mutex<String>,
    applications: Mutex<String>,
}

impl LagMetrics {
    pub fn render(&self) -> String {
        let groups = self.groups.lock().clone();
        groups + self.applications.lock().as_str()
    }
}

/// Measures while this node leads the coordination group, so that one node reports each reader.
pub(crate) async fn measure_lag(gateway: &Gateway, leads: &(dyn Fn(GroupId) -> bool + Sync)) {
    let is_leader = || gateway.view.load().map.coordination_group().is_some_and(leads);
    futures::future::join(watch_groups(gateway, &is_leader), watch_applications(gateway, &is_leader)).await;
}

async fn watch_groups(gateway: &Gateway, is_leader: &(dyn Fn() -> bool + Sync)) {
    let mut measured: BTreeMap<String, Duration> = BTreeMap::new();
    let mut due = Monotonic::ZERO;
    loop {
        gateway.env.sleep(MEASURE_GROUPS_EVERY).await;
        let groups = if is_leader() { list_groups(gateway).await } else { None };
        let Some(groups) = groups else {
            due = Monotonic::ZERO;
            gateway.lag_metrics.groups.lock().clear();
            continue;
        };

        if due <= gateway.env.clock.monotonic() {
            let (lags, shards) = measure_groups(gateway, &groups).await;
            measured = lags;
            due = gateway.env.clock.monotonic() + pause_after(shards);
        }

        let help = "Age of the oldest record after the group's checkpoints.";
        let mut lags = Gauge::new("anabranch_consumer_group_lag_seconds", help);
        let mut workers = Gauge::new("anabranch_consumer_group_workers", "Workers in the group.");
        for group in groups {
            if let Some(lag) = measured.get(&group.labels) {
                lags.set(group.labels.clone(), lag.as_secs_f64());
            }
            workers.set(group.labels, group.workers);
        }
        *gateway.lag_metrics.groups.lock() = [lags, workers].map(|gauge| gauge.render()).concat();
    }
}

fn pause_after(shards: usize) -> Duration {
    PAUSE_PER_SHARD.saturating_mul(u32::try_from(shards).unwrap_or(u32::MAX)).min(PAUSE_MAX)
}

/// A new leader measures within seconds, and so does one whose last attempt failed.
async fn watch_applications(gateway: &Gateway, is_leader: &(dyn Fn() -> bool + Sync)) {
    let context = own_context();
    let mut survey = Survey::default();
    let mut due = Monotonic::ZERO;
    loop {
        gateway.env.tick(MEASURE_GROUPS_EVERY).await;
        let now = gateway.env.clock.monotonic();
        let lags = if !is_leader() || gateway.view.load().map.is_restoring() {
            None
        } else if now < due {
            continue;
        } else {
            survey.measure(gateway, &context).await.ok()
        };
        // Half a tick early, so that the round does not slip to the next tick.
        let next = (now + MEASURE_TABLES_EVERY).minus(MEASURE_GROUPS_EVERY / 2);
        due = if lags.is_some() { next } else { Monotonic::ZERO };
        *gateway.lag_metrics.applications.lock() = render_applications(lags.unwrap_or_default());
    }
}

/// Only the account matters: nothing is authorized, and no ARN is printed.
fn own_context() -> RequestContext {
    RequestContext {
        request_id: RequestId(0),
        principal: Principal::of_access_key(""),
        account: AccountId::DEFAULT,
        region: Region::parse("us-east-1").expect("it is a region"),
        deadline: Monotonic::MAX,
        numbering: anabranch_service::Numbering::None,
        spans: std::collections::BTreeMap::new(),
        stream_uid: None,
        outflow: None,
    }
}

struct ListedGroup {
    selector: GroupSelector,
    account: AccountId,
    labels: String,
    workers: f64,
}

async fn list_groups(gateway: &Gateway) -> Option<Vec<ListedGroup>> {
    let Ok(Reply::Groups(groups)) = coordination::query(gateway, &own_context(), Query::ListGroups(None)).await else {
        return None;
    };
    let view = gateway.view.load();
    let listed = groups.into_iter().filter_map(|GroupSummary { key, workers, .. }| {
        let stream = &view.map.stream(key.stream)?.stream;
        let name = ConsumerName::new(&key.name).ok()?;
        let labels = format!(r#"stream="{}",group="{name}""#, stream.name);
        let selector = GroupSelector { stream: StreamSelector::by_name(stream.name.clone()), name };
        Some(ListedGroup { selector, account: stream.account, labels, workers: workers.into() })
    });
    Some(listed.collect())
}

/// Returns the lags by labels, and the number of shards that were read.
async fn measure_groups(gateway: &Gateway, groups: &[ListedGroup]) -> (BTreeMap<String, Duration>, usize) {
    let mut lags = BTreeMap::new();
    let mut shards = 0;
    for group in groups {
        let context = RequestContext { account: group.account, ..own_context() };
        let Ok((described, ..)) =
            describe_lags(gateway, &context, &group.selector, anabranch_service::GroupDetail::Lag).await
        else {
            continue;
        };
        shards += described.shards.len();
        if let Some(lag) = described.shards.iter().filter_map(|shard| shard.lag).max() {
            lags.insert(group.labels.clone(), lag);
        }
    }
    (lags, shards)
}

fn render_applications(mut measured: Vec<ApplicationLag>) -> String {
    let mut lags =
        Gauge::new("anabranch_kcl_lag_seconds", "Age of the oldest record after the application's checkpoints.");
    measured.sort_by_key(|application| Reverse(application.lag));
    for ApplicationLag { table, stream, lag } in measured.into_iter().take(KCL_SERIES_MAX) {
        let name = stream.as_ref().map_or("", StreamName::as_str);
        lags.set(format!(r#"stream="{name}",application="{table}""#), lag.as_secs_f64());
    }
    lags.render()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_groups_of_many_shards_are_measured_less_often() {
        assert!(pause_after(200) < MEASURE_GROUPS_EVERY);
        assert_eq!([1_000, 5_000, usize::MAX].map(|shards| pause_after(shards).as_secs()), [24, 120, 120]);
    }

    #[test]
    fn only_the_applications_that_are_furthest_behind_get_series() {
        let application = |number: usize| ApplicationLag {
            table: format!("table-{number}"),
            stream: StreamName::new("orders").ok(),
            lag: Duration::from_secs(number as u64),
        };
        let text = render_applications((0..=KCL_SERIES_MAX).map(application).collect());
        assert_eq!(text.lines().filter(|line| !line.starts_with('#')).count(), KCL_SERIES_MAX);
        assert!(text.contains("\"table-1\"") && !text.contains("\"table-0\""));
    }
}
