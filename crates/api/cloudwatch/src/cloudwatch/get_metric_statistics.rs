//! GetMetricStatistics.

use super::parameters::{metric, period, statistic, time_range, unit};
use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::charge;
use crate::value::Value;
use anabranch_http::Call;
use anabranch_metric_store::{Query, Selection};
use anabranch_service::MetricService;

/// The memory to build a response with every minute in every unit.
const RESPONSE_BYTES: usize = 4 << 20;

pub(super) async fn serve(backend: &dyn MetricService, call: &Call<'_>, input: &Input<'_>) -> Result<Value, Fault> {
    input.get("ExtendedStatistics").not_served("percentiles")?;
    let metric = metric(input.get("Namespace").text()?, input)?;
    let label = metric.name().into();
    let (start, end) = time_range(input)?;
    let metric = metric.under_current_name();
    let selection =
        Selection { metric, unit: unit(input)?, splits_units: true, start, end, period_minutes: period(input)? };
    let mut statistics = input.get("Statistics").filled_list(5, statistic)?;
    statistics.sort_by_key(|(name, _)| *name);
    statistics.dedup_by_key(|(name, _)| *name);
    let _charge = charge(call, RESPONSE_BYTES)?;
    let reply = backend.query_metrics(&call.context, "GetMetricStatistics", Query::Read(vec![selection])).await?;
    let datapoints = reply.points.into_iter().flatten().map(|((minute, unit), set)| {
        let values = statistics.iter().map(|(name, compute)| (*name, Value::Number(compute(&set))));
        Value::map(values.chain([("Timestamp", Value::Time(minute.start())), ("Unit", unit.as_str().into())]))
    });
    Ok(Value::map([("Label", label), ("Datapoints", Value::list(datapoints))]))
}
