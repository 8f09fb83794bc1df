//! The gateway's state and options, and the helpers that all operations use.

use crate::call_rates::{CallRates, CallsPerSecond};
use crate::consumers::{Feeds, Spacing, Waits};
use crate::coordination::CoordinationCache;
use crate::encryption::DataKeys;
use crate::groups::LagMetrics;
use crate::monitoring::{ShardMeters, sources_in};
use crate::queue_records::QueueWatches;
use crate::records::cap::Caps;
use crate::records::failure_log::FailureLog;
use crate::records::merging::{MergeOptions, MergeQueues};
use crate::records::pacing::Pacing;
use crate::refresh::Refresh;
use crate::resolve::{node_failed, read_failed};
use anabranch_catalog::{Command, ScalingRules, TokenKeys};
use anabranch_channel::PermittedBucket;
use anabranch_cluster::{ClusterView, MetadataNode, PeerLinks, Router, ViewWatch};
use anabranch_kms::{Kms, NoKeys};
use anabranch_memory::MemoryBudget;
use anabranch_metric_store::{MetricStore, Minute};
use anabranch_runtime::{Env, PoolUnit};
use anabranch_service::{ApiError, ErrorCode, Operation, RequestContext, messages};
use anabranch_types::{AccountId, MapVersion, Monotonic, Region, StreamName, Timestamp, limits};
use futures::future::{Either, select};
use std::num::NonZeroU64;
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long a call waits for its change to appear in this node's view. That normally takes milliseconds.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub struct GatewayOptions {
    /// How long a put with an unknown outcome is retried before its records fail with InternalFailure (D7).
    pub put_timeout: Duration,
    /// How long a read looks for the group's leader.
    pub read_timeout: Duration,
    /// The record bytes that may be in flight to one stalled group, or to all slow groups together (D16).
    pub group_bytes_max: usize,
    pub merging: MergeOptions,
    /// The only region that a request's ARN may name. `None` accepts all regions.
    pub region: Option<Region>,
    /// Consumers per stream.
    pub consumers_max: u32,
    /// Open shards per account.
    pub shards_max: u32,
    /// On-demand streams per account.
    pub on_demand_streams_max: u32,
    /// The cap of streams that have none of their own.
    pub stream_cap_bytes: Option<NonZeroU64>,
    /// Mode changes per stream and day, at most two. 0 means unlimited.
    pub mode_changes_per_day: u32,
    /// The limits of UpdateShardCount.
    pub scaling: ScalingRules,
    /// Whether control-plane calls are rate-limited, as in AWS.
    pub limits_call_rates: bool,
    /// The rates that apply if `limits_call_rates` is set.
    pub calls_per_second: CallsPerSecond,
    /// How long a subscription lasts.
    pub subscription_duration: Duration,
    /// The interval of empty events on an idle subscription. Source: observed in AWS. SDKs time out after 10 s.
    pub subscription_idle: Duration,
    /// The limit of data and key bytes per event. A single larger record is still delivered.
    pub event_bytes_max: u64,
    /// The key service that holds the master keys.
    pub kms: Arc<dyn Kms>,
    /// Saves disk space, but a stored record's length then depends on its content.
    pub compresses_before_encryption: bool,
    /// Reaches the other gateways, to check that they have a master key. It also knows their distance.
    pub peers: Option<PeerLinks>,
    /// Where channels may write.
    pub channel_buckets: Vec<PermittedBucket>,
    /// The budget for the records of reads (D16).
    pub memory: MemoryBudget,
    /// The budget for records that are being encrypted. It must be separate, because puts wait for it while they hold
    /// request memory. The largest call must fit.
    pub encryption_memory: MemoryBudget,
    /// The node's CloudWatch metrics. Its storage role must have the same store, because reads go through that role.
    pub metrics: Arc<MetricStore>,
}

impl Default for GatewayOptions {
    fn default() -> Self {
        let timeout = Duration::from_secs(5);
        GatewayOptions {
            put_timeout: timeout,
            read_timeout: timeout,
            group_bytes_max: usize::MAX,
            merging: MergeOptions::for_cores(1),
            region: None,
            consumers_max: limits::CONSUMERS_PER_STREAM_MAX,
            shards_max: limits::SHARDS_PER_ACCOUNT_MAX,
            on_demand_streams_max: limits::ON_DEMAND_STREAMS_PER_ACCOUNT_MAX,
            stream_cap_bytes: None,
            mode_changes_per_day: limits::MODE_CHANGES_PER_DAY,
            scaling: ScalingRules::AWS,
            limits_call_rates: false,
            calls_per_second: CallsPerSecond::default(),
            subscription_duration: limits::SUBSCRIPTION_DURATION,
            subscription_idle: Duration::from_secs(5),
            event_bytes_max: 512 * 1024,
            kms: Arc::new(NoKeys),
            compresses_before_encryption: false,
            peers: None,
            channel_buckets: Vec::new(),
            memory: MemoryBudget::unbounded(),
            encryption_memory: MemoryBudget::unbounded(),
            metrics: Arc::default(),
        }
    }
}

/// Serves every stream of the cluster. Clones share their state.
#[derive(Clone)]
pub struct Gateway(Arc<GatewayState>);

impl Deref for Gateway {
    type Target = GatewayState;

    fn deref(&self) -> &GatewayState {
        &self.0
    }
}

#[cfg(test)]
impl Gateway {
    pub(crate) fn options_mut(&mut self) -> &mut GatewayOptions {
        &mut Arc::get_mut(&mut self.0).expect("the gateway is not shared yet").options
    }
}

pub struct GatewayState {
    pub(crate) view: ViewWatch,
    pub(crate) router: Router,
    pub(crate) metadata: Arc<dyn MetadataNode>,
    refresh: Refresh,
    pub(crate) pacing: Pacing,
    pub(crate) merge_queues: MergeQueues,
    pub(crate) caps: Caps,
    pub(crate) failures: FailureLog,
    pub(crate) meters: ShardMeters,
    rates: CallRates,
    pub(crate) data_keys: DataKeys,
    pub(crate) coordination: CoordinationCache,
    pub(crate) lag_metrics: Arc<LagMetrics>,
    pub(crate) queue_watches: QueueWatches,
    pub(crate) feeds: Feeds,
    pub(crate) waits: Waits,
    pub(crate) spacing: Spacing,
    pub(crate) started: Monotonic,
    pub(crate) env: Env,
    pub(crate) options: GatewayOptions,
}

impl Gateway {
    /// A gateway that routes by `view` and reaches storage through `router`.
    pub fn new(
        view: ViewWatch,
        router: Router,
        metadata: Arc<dyn MetadataNode>,
        env: Env,
        options: GatewayOptions,
    ) -> Self {
        let catalog = view.clone();
        options.metrics.follow_catalog(move || sources_in(Arc::clone(&catalog.load().map)));

        let rates = CallRates::new(options.limits_call_rates, &options.calls_per_second, &env.pools);
        Gateway(Arc::new(GatewayState {
            view,
            router,
            metadata,
            refresh: Refresh::default(),
            pacing: Pacing::new(options.group_bytes_max, env.pools.pressure("group_backlog", PoolUnit::Bytes)),
            merge_queues: MergeQueues::default(),
            caps: Caps::default(),
            failures: FailureLog::default(),
            meters: ShardMeters::default(),
            rates,
            data_keys: DataKeys::default(),
            coordination: Default::default(),
            lag_metrics: Arc::default(),
            queue_watches: QueueWatches::default(),
            feeds: Feeds::default(),
            waits: Waits::default(),
            spacing: Spacing::default(),
            started: env.clock.monotonic(),
            env,
            options,
        }))
    }

    /// Returns a function that renders this gateway's shard-level metrics as Prometheus text. It may outlive the
    /// gateway.
    pub fn shard_metrics(&self) -> impl Fn() -> String + Send + Sync + use<> {
        let meters = self.meters.clone();
        let view = self.view.clone();
        let clock = Arc::clone(&self.env.clock);
        move || meters.render(&view.load().map, clock.monotonic())
    }

    /// Returns a function that renders the lag of consumer groups and KCL applications as Prometheus text.
    pub fn lag_metrics(&self) -> impl Fn() -> String + Send + Sync + use<> {
        let metrics = Arc::clone(&self.lag_metrics);
        move || metrics.render()
    }

    /// Returns a function that renders this node's client and stream metrics as Prometheus text.
    pub fn cloudwatch_metrics(&self) -> impl Fn() -> String + Send + Sync + use<> {
        let store = Arc::clone(&self.options.metrics);
        let env = self.env.clone();
        move || store.render(Minute::of(env.now()))
    }

    /// Makes all present and future receives from queues return no records, so that their waits do not delay a drain.
    pub fn end_receives(&self) {
        let _was_ended = self.queue_watches.ended.set(());
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.env.now()
    }

    /// Counts a call against the rate for `operation`. If the rate applies per stream, calls on unknown streams share one
    /// bucket.
    ///
    /// # Errors
    /// `LimitExceeded` if the rate is exceeded.
    pub(crate) fn check_call_rate(
        &self,
        operation: Operation,
        context: &RequestContext,
        stream: Option<&StreamName>,
    ) -> Result<(), ApiError> {
        let Some(per_second) = self.options.calls_per_second.of(operation) else { return Ok(()) };
        let uid_of = |name| self.view.load().map.stream_named(context.account, name).map(|map| map.stream.uid);
        let uid = stream.filter(|_| operation.has_rate_per_stream()).and_then(uid_of);
        self.rates.admit(operation, uid, &context.principal, self.env.clock.monotonic()).map_err(|exceeded| {
            let per_second = u64::from(per_second.get());
            messages::too_many_calls(operation.name(), stream, context.account, per_second, exceeded.retry_after)
        })
    }

    /// Proposes `command` to the metadata group and returns its outcome.
    ///
    /// # Errors
    /// `ServiceUnavailable` or `InternalFailure` if the metadata group returns no outcome.
    pub(crate) async fn propose<C: Command>(&self, command: &C) -> Result<Result<C::Output, C::Error>, ApiError> {
        anabranch_cluster::propose(&*self.metadata, command).await.map_err(|error| node_failed(&error))
    }

    /// Whether the account has a minimum throughput commitment in this node's view.
    fn is_committed(&self, account: AccountId) -> bool {
        self.view.load().map.account(account).is_some_and(|own| own.is_committed(self.now()))
    }

    /// The consumer limit per stream, which is higher for an account with a commitment.
    pub(crate) fn consumers_max(&self, account: AccountId) -> u32 {
        let committed = if self.is_committed(account) { limits::CONSUMERS_PER_COMMITTED_STREAM_MAX } else { 0 };
        self.options.consumers_max.max(committed)
    }

    /// Checks that the account may use warm throughput. Refresh the view first.
    ///
    /// # Errors
    /// `Validation` if the account has no minimum throughput commitment.
    pub(crate) fn check_committed(&self, account: AccountId) -> Result<(), ApiError> {
        if self.is_committed(account) { Ok(()) } else { Err(messages::not_committed(account)) }
    }

    /// Waits until this node's view includes every change acknowledged before this call.
    ///
    /// # Errors
    /// `ServiceUnavailable` if the metadata service does not respond.
    pub(crate) async fn refresh(&self) -> Result<(), ApiError> {
        let refreshed = self.refresh.refresh(&*self.metadata, &*self.env.clock).await;
        refreshed.map_err(|error| read_failed(&error))
    }

    /// Waits briefly for this node's view to reach `version`, so that the client reads its own write.
    pub(crate) async fn wait_for_version(&self, version: MapVersion) {
        let seen = pin!(self.view.wait(|view| view.map.version() >= version));
        let timeout = pin!(self.env.sleep(VIEW_TIMEOUT));
        if let Either::Right(_) = select(seen, timeout).await {
            tracing::warn!("this node's view of the catalog lags behind the leader's");
        }
    }

    /// The earlier of the request's deadline and `timeout` from now.
    pub(crate) fn deadline(&self, context: &RequestContext, timeout: Duration) -> Monotonic {
        context.deadline.min(self.env.clock.monotonic() + timeout)
    }

    pub(crate) fn time_left(&self, deadline: Monotonic) -> Duration {
        deadline.saturating_sub(self.env.clock.monotonic())
    }
}

/// The keys that encrypt tokens.
///
/// # Errors
/// `ServiceUnavailable` before the cluster is bootstrapped.
pub(crate) fn token_keys(view: &ClusterView) -> Result<&TokenKeys, ApiError> {
    let not_yet = || ApiError::new(ErrorCode::ServiceUnavailable, "The cluster is not bootstrapped yet.");
    view.keys.as_ref().ok_or_else(not_yet)
}
