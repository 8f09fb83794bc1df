//! GetMetricData, without metric math.

use super::parameters::{Statistic, invalid_token, metric, period, statistic, time_range, unit};
use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::charge;
use crate::value::Value;
use anabranch_http::Call;
use anabranch_metric_store::{Minute, Points, Query, Selection};
use anabranch_service::MetricService;
use std::collections::BTreeSet;

// Source of these limits: AWS GetMetricData API reference.
const QUERIES_MAX: usize = 500;
const DATAPOINTS_MAX: u32 = 100_800;
/// The memory to build the result of one query.
const RESULT_BYTES: usize = 64 << 10;

/// How to present the points of one query.
struct Presentation<'a> {
    id: &'a str,
    label: &'a str,
    statistic: Statistic,
    is_returned: bool,
}

/// The first point of a page: its query and its period. Unlike an offset, it stays valid while new points arrive.
type Cursor = (usize, Minute);

pub(super) async fn serve(backend: &dyn MetricService, call: &Call<'_>, input: &Input<'_>) -> Result<Value, Fault> {
    let range = time_range(input)?;
    let queries = input.get("MetricDataQueries").filled_list(QUERIES_MAX, |one| query(one, range))?;
    if queries.iter().map(|(shown, _)| shown.id).collect::<BTreeSet<_>>().len() < queries.len() {
        return Err(input.get("MetricDataQueries").must("have a different Id in each query"));
    }
    let is_ascending = match input.get("ScanBy").optional(Input::text)? {
        None | Some("TimestampDescending") => false,
        Some("TimestampAscending") => true,
        Some(_) => return Err(input.get("ScanBy").must("be TimestampDescending or TimestampAscending")),
    };
    let mut left = input.get("MaxDatapoints").optional(Input::positive_integer)?.unwrap_or(DATAPOINTS_MAX) as usize;
    let from = input.get("NextToken").optional(cursor)?;
    let _charge = charge(call, queries.len() * RESULT_BYTES)?;
    let (shown, selections): (Vec<_>, _) = queries.into_iter().filter(|(shown, _)| shown.is_returned).unzip();
    let reply = backend.query_metrics(&call.context, "GetMetricData", Query::Read(selections)).await?;

    let mut results = Vec::new();
    let mut token = None;
    for (nth, (shown, points)) in shown.iter().zip(reply.points).enumerate().skip(from.map_or(0, |from| from.0)) {
        let first = from.filter(|from| from.0 == nth).map(|from| from.1);
        let mut points = ordered(&points, shown.statistic, is_ascending, first);
        token = points.get(left).map(|(minute, _)| format!("{nth}-{}", minute.0));
        points.truncate(left);
        left -= points.len();
        results.push(Value::map([
            ("Id", shown.id.into()),
            ("Label", shown.label.into()),
            ("Timestamps", Value::list(points.iter().map(|(minute, _)| Value::Time(minute.start())))),
            ("Values", Value::list(points.iter().map(|(_, value)| Value::Number(*value)))),
            ("StatusCode", if token.is_some() { "PartialData" } else { "Complete" }.into()),
        ]));
        if token.is_some() {
            break;
        }
    }
    Ok(Value::map([
        ("MetricDataResults", Value::list(results)),
        ("NextToken", token.into()),
        ("Messages", Value::list([])),
    ]))
}

fn query<'a>(input: &Input<'a>, (start, end): (Minute, Minute)) -> Result<(Presentation<'a>, Selection), Fault> {
    input.get("Expression").not_served("metric math or Metrics Insights queries")?;
    input.get("AccountId").not_served("linked accounts")?;
    let stat = input.get("MetricStat");
    let named = input.get("MetricStat").get("Metric");
    let metric = metric(named.get("Namespace").text()?, &named)?.under_current_name();
    let shown = Presentation {
        id: input.get("Id").text()?,
        label: input.get("Label").optional(Input::text)?.unwrap_or(named.get("MetricName").text()?),
        statistic: statistic(&stat.get("Stat"))?,
        is_returned: input.get("ReturnData").optional(Input::boolean)?.unwrap_or(true),
    };
    Ok((
        shown,
        Selection { metric, unit: unit(&stat)?, splits_units: false, start, end, period_minutes: period(&stat)? },
    ))
}

fn cursor(token: &Input<'_>) -> Result<Cursor, Fault> {
    let parse = |(nth, minute): (&str, &str)| Some((nth.parse().ok()?, Minute(minute.parse().ok()?)));
    token.text()?.split_once('-').and_then(parse).ok_or_else(invalid_token)
}

/// The values in the order of the scan, starting at the period `first`.
fn ordered(points: &Points, (_, compute): Statistic, is_ascending: bool, first: Option<Minute>) -> Vec<(Minute, f64)> {
    let mut values: Vec<_> = points.iter().map(|((minute, _), set)| (*minute, compute(set))).collect();
    values
        .retain(|(minute, _)| first.is_none_or(|first| if is_ascending { *minute >= first } else { *minute <= first }));
    if !is_ascending {
        values.reverse();
    }
    values
}
