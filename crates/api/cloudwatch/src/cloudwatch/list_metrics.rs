//! ListMetrics. Every stored metric was active in the last three hours, so `RecentlyActive` changes nothing.

use super::parameters::invalid_token;
use crate::fault::Fault;
use crate::input::Input;
use crate::protocol::charge;
use crate::value::Value;
use anabranch_http::Call;
use anabranch_metric_store::limits::PAGE_METRICS_MAX;
use anabranch_metric_store::{Filter, Metric, Query, decode, encode};
use anabranch_service::MetricService;
use base64_simd::URL_SAFE_NO_PAD as BASE64;

/// Source: AWS API model.
const FILTERS_MAX: usize = 10;
/// The memory to build a page of the largest metrics.
const PAGE_BYTES: usize = 8 << 20;

pub(super) async fn serve(backend: &dyn MetricService, call: &Call<'_>, input: &Input<'_>) -> Result<Value, Fault> {
    input.get("OwningAccount").not_served("linked accounts")?;
    let owned = |input: Input<'_>| input.optional(|text| text.text().map(str::to_owned));
    let dimension = |one: &Input<'_>| Ok((one.get("Name").text()?.to_owned(), owned(one.get("Value"))?));
    let filter = Filter {
        namespace: owned(input.get("Namespace"))?,
        name: owned(input.get("MetricName"))?,
        dimensions: input.get("Dimensions").list(FILTERS_MAX, dimension)?,
        after: input.get("NextToken").optional(last_metric)?,
    };
    let _charge = charge(call, PAGE_BYTES)?;
    let mut metrics = backend.query_metrics(&call.context, "ListMetrics", Query::List(filter)).await?.metrics;
    let has_more = metrics.len() > PAGE_METRICS_MAX && metrics.pop_last().is_some();
    let token = metrics.last().filter(|_| has_more).map(|last| BASE64.encode_to_string(encode(last)));
    Ok(Value::map([("Metrics", Value::list(metrics.iter().map(output))), ("NextToken", token.into())]))
}

fn last_metric(token: &Input<'_>) -> Result<Metric, Fault> {
    BASE64.decode_to_vec(token.text()?).ok().and_then(|bytes| decode(&bytes).ok()).ok_or_else(invalid_token)
}

fn output(metric: &Metric) -> Value {
    let dimension = |(name, value): (&str, &str)| Value::map([("Name", name.into()), ("Value", value.into())]);
    Value::map([
        ("Namespace", metric.namespace().into()),
        ("MetricName", metric.name().into()),
        ("Dimensions", Value::list(metric.dimensions().map(dimension))),
    ])
}
