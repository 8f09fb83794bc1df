//! The operations on an account's limits and settings.

use super::{Call, output};
use crate::encoding::Encoding;
use crate::model::Fields;
use anabranch_service::{AccountSettings, ApiError, BillingCommitment, UpdateAccountSettings};
use anabranch_types::Timestamp;
use bytes::Bytes;
use serde::Serialize;

pub(super) async fn describe_limits(call: Call<'_>, _: Fields) -> Result<Bytes, ApiError> {
    let limits = call.service.describe_limits(call.context).await?;
    let output = Limits {
        shard_limit: limits.shard_limit,
        open_shard_count: limits.open_shards,
        on_demand_stream_count: limits.on_demand_streams,
        on_demand_stream_count_limit: limits.on_demand_stream_limit,
        channel_count: limits.channels,
        // Each on-demand stream can have one.
        channel_count_limit: limits.on_demand_stream_limit,
    };
    Ok(call.encode(&output))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Limits {
    shard_limit: u32,
    open_shard_count: u32,
    on_demand_stream_count: u32,
    on_demand_stream_count_limit: u32,
    channel_count: u32,
    channel_count_limit: u32,
}

pub(super) async fn describe_account_settings(call: Call<'_>, _: Fields) -> Result<Bytes, ApiError> {
    let settings = call.service.describe_account_settings(call.context).await?;
    Ok(encode(settings, call.encoding))
}

pub(super) async fn update_account_settings(call: Call<'_>, mut fields: Fields) -> Result<Bytes, ApiError> {
    let mut commitment = fields.fields("MinimumThroughputBillingCommitment").expect("the model requires it");
    let status = commitment.text("Status").expect("the model requires it");
    let request = UpdateAccountSettings { is_committed: status == "ENABLED" };
    let settings = call.service.update_account_settings(call.context, request).await?;
    Ok(encode(settings, call.encoding))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Settings {
    minimum_throughput_billing_commitment: Commitment,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Commitment {
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    started_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    ended_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "output::optional_timestamp")]
    earliest_allowed_end_at: Option<Timestamp>,
}

fn encode(settings: AccountSettings, encoding: Encoding) -> Bytes {
    let running = |status, started, earliest_end| Commitment {
        status,
        started_at: Some(started),
        ended_at: None,
        earliest_allowed_end_at: Some(earliest_end),
    };
    let minimum_throughput_billing_commitment = match settings.commitment {
        BillingCommitment::Disabled { ended } => {
            Commitment { status: "DISABLED", ended_at: ended, ..Commitment::default() }
        }
        BillingCommitment::Enabled { started, earliest_end } => running("ENABLED", started, earliest_end),
        BillingCommitment::Ending { started, earliest_end } => {
            running("ENABLED_UNTIL_EARLIEST_ALLOWED_END", started, earliest_end)
        }
    };
    output::encode(encoding, &Settings { minimum_throughput_billing_commitment })
}
