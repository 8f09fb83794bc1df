//! GetHealth: the findings of `anabranch health`, without the names that the caller may not see.

use crate::service::ConsoleBackend;
use anabranch_admin_api::{ClusterHealth, Finding, Writes};
use anabranch_http::{Backend, Call};
use anabranch_service::{ApiError, ErrorCode};
use anabranch_types::Monotonic;
use futures::future::BoxFuture;
use futures::lock::Mutex;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const FRESH_FOR: Duration = Duration::from_secs(1);

/// The origin of the report that `anabranch health` prints.
pub trait HealthSource: Send + Sync + 'static {
    /// Queries all nodes. Needs no quorum.
    fn report(&self) -> BoxFuture<'_, ClusterHealth>;
}

/// Every open page of every user polls the report, so they share one round of queries.
pub(crate) struct SharedReport {
    source: Backend<dyn HealthSource>,
    latest: Mutex<Option<(Monotonic, Arc<ClusterHealth>)>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HealthOut {
    /// The most urgent first.
    findings: Vec<FindingOut>,
    unavailable_streams: Vec<String>,
    unwritable_streams: Vec<String>,
    is_operator: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FindingOut {
    text: String,
    is_problem: bool,
    writes: Writes,
    effect: &'static str,
    remedy: Option<String>,
    group: Option<u32>,
}

impl SharedReport {
    pub fn new(source: Backend<dyn HealthSource>) -> Self {
        SharedReport { source, latest: Mutex::new(None) }
    }

    async fn get(&self, call: &Call<'_>) -> Result<Arc<ClusterHealth>, ApiError> {
        let mut latest = self.latest.lock().await;
        if let Some((_, report)) = latest.as_ref().filter(|(until, _)| call.env.clock.monotonic() < *until) {
            return Ok(Arc::clone(report));
        }
        let report = Arc::new(self.source.get()?.report().await);
        *latest = Some((call.env.clock.monotonic() + FRESH_FOR, Arc::clone(&report)));
        Ok(report)
    }
}

pub(crate) async fn get(
    backend: &dyn ConsoleBackend,
    call: &Call<'_>,
    shared: &SharedReport,
) -> Result<HealthOut, ApiError> {
    let is_operator = backend.is_operator(&call.context)?;
    let report = shared.get(call).await?;

    let has_names = report.findings.iter().any(|finding| finding.private.is_some())
        || !report.unavailable_streams.is_empty()
        || !report.unwritable_streams.is_empty();
    let listed = if has_names && !is_operator { listed_streams(backend, call).await? } else { BTreeSet::new() };
    let may_list = |name: &str| is_operator || listed.contains(name);
    let visible = |names: &[String]| names.iter().filter(|name| may_list(name)).cloned().collect();

    let mut findings: Vec<&Finding> = report.findings.iter().collect();
    // The caveat of a node that is cut off stays first, because its advice to recover may be wrong.
    let ranked = &mut findings[usize::from(report.is_from_cut_off_node())..];
    // Among equals, the affected streams matter more than the nodes and groups behind them.
    ranked.sort_by_key(|finding| Reverse((finding.is_problem, finding.writes, finding.private.is_some())));
    let out = |finding: &Finding| FindingOut {
        text: if is_operator { finding.text.clone() } else { finding.text_for_user(may_list).to_owned() },
        is_problem: finding.is_problem,
        writes: finding.writes,
        effect: finding.writes.sentence(),
        remedy: finding.remedy.clone(),
        group: finding.group,
    };
    Ok(HealthOut {
        findings: findings.into_iter().map(out).collect(),
        unavailable_streams: visible(&report.unavailable_streams),
        unwritable_streams: visible(&report.unwritable_streams),
        is_operator,
    })
}

async fn listed_streams(backend: &dyn ConsoleBackend, call: &Call<'_>) -> Result<BTreeSet<String>, ApiError> {
    match backend.streams(&call.context, None).await {
        Err(error) if error.code == ErrorCode::AccessDenied => Ok(BTreeSet::new()),
        streams => Ok(streams?.into_iter().map(|stream| stream.name.to_string()).collect()),
    }
}
