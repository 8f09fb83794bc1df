//! PutMetricData.

use super::parameters::{metric, unit};
use crate::fault::Fault;
use crate::input::Input;
use crate::value::Value;
use anabranch_http::Call;
use anabranch_metric_store::{Datum, Minute, Statistics};
use anabranch_service::MetricService;
use anabranch_types::Timestamp;
use std::time::Duration;

// Source of these limits: AWS PutMetricData API reference.
const DATA_MAX: usize = 1_000;
const VALUES_MAX: usize = 150;
const AGE_MAX: Duration = Duration::from_hours(14 * 24);
const AHEAD_MAX: Duration = Duration::from_hours(2);
/// A smaller sample count could overflow an average.
const COUNT_MIN: f64 = 1e-100;

pub(super) fn serve(backend: &dyn MetricService, call: &Call<'_>, input: &Input<'_>) -> Result<Value, Fault> {
    input.get("EntityMetricData").not_served("entities")?;
    let namespace = input.get("Namespace").text()?;
    if namespace.starts_with("AWS/") {
        return Err(input.get("Namespace").must("not start with AWS/, which is reserved"));
    }
    let now = call.env.now();
    let data = input.get("MetricData").filled_list(DATA_MAX, |one| datum(namespace, one, now))?;
    backend.put_metric_data(&call.context, data.into_iter().flatten().collect())?;
    Ok(Value::Null)
}

/// Returns `None` for a valid datum without samples.
fn datum(namespace: &str, input: &Input<'_>, now: Timestamp) -> Result<Option<Datum>, Fault> {
    let metric = metric(namespace, input)?;
    let unit = unit(input)?.unwrap_or_default();
    let time = input.get("Timestamp").optional(Input::time)?.unwrap_or(now);
    if time < now.minus(AGE_MAX) || time > now.plus(AHEAD_MAX) {
        return Err(input.get("Timestamp").must("be at most two weeks in the past and two hours in the future"));
    }
    let value = input.get("Value");
    let values = input.get("Values");
    let set = input.get("StatisticValues");
    let samples = match (value.is_present(), values.is_present(), set.is_present()) {
        (true, false, false) => vec![Statistics::of(value.number()?, 1.0)],
        (false, true, false) => weighted(&values, &input.get("Counts"))?,
        (false, false, true) => vec![statistic_set(&set)?],
        _ => {
            let name = metric.name();
            return Err(Fault::combination(format_args!(
                "A datum of {name} must have exactly one of Value, Values and StatisticValues."
            )));
        }
    };
    let statistics = samples.into_iter().filter(|set| set.count >= COUNT_MIN).reduce(Statistics::merged);
    Ok(statistics.map(|statistics| Datum { metric, unit, minute: Minute::of(time), statistics }))
}

fn weighted(values: &Input<'_>, counts: &Input<'_>) -> Result<Vec<Statistics>, Fault> {
    let values = values.filled_list(VALUES_MAX, Input::number)?;
    let weights = if counts.is_present() { counts.list(VALUES_MAX, count)? } else { vec![1.0; values.len()] };
    if weights.len() != values.len() {
        return Err(counts.must("have as many items as Values"));
    }
    Ok(values.into_iter().zip(weights).map(|(value, count)| Statistics::of(value, count)).collect())
}

fn statistic_set(input: &Input<'_>) -> Result<Statistics, Fault> {
    let count = count(&input.get("SampleCount"))?;
    let sum = input.get("Sum").number()?;
    let minimum = input.get("Minimum").number()?;
    let maximum = input.get("Maximum").number()?;
    if minimum > maximum {
        return Err(input.get("Minimum").must("not exceed Maximum"));
    }
    Ok(Statistics { count, sum, minimum, maximum })
}

fn count(input: &Input<'_>) -> Result<f64, Fault> {
    Some(input.number()?).filter(|count| *count >= 0.0).ok_or_else(|| input.must("not be negative"))
}
