//! Conversions for consumer groups.

use super::{consumer_name_in, duration_out, records_out, stream_in, time_in, time_out};
use crate::errors::{CallError, error_message};
use anabranch_proto::v1::consume_response::{Event, Granted, Heartbeat, Records, Trimmed, Unreadable};
use anabranch_proto::v1::group_start::At;
use anabranch_proto::v1::{self as proto, describe_consumer_group_response, list_consumer_groups_response};
use anabranch_service::group_limits::{LEASE_TIMES, WORKER_NAME_BYTES_MAX};
use anabranch_service::{
    Checkpoint, Consume, Epoch, ExpiryGap, GroupDescription, GroupEvent, GroupSelector, GroupStart, GroupSummary,
    GroupUpdate, LeaseId, Release, ShardProgress, StreamSelector,
};
use anabranch_types::{SequenceNumber, ShardId};
use std::time::Duration;

/// The longest name of a DynamoDB table.
const TABLE_NAME_BYTES_MAX: usize = 255;
/// A grant or a revocation waits behind the records in the client's HTTP/2 window. Batches that have shrunk more are
/// sent expanded, so that the window still bounds that wait.
const COMPRESSION_RATIO_MAX: usize = 8;

fn split(group: Option<proto::GroupRef>) -> Result<(StreamSelector, String), CallError> {
    let group = group.ok_or_else(|| CallError::field("group", "must be set"))?;
    Ok((stream_in(group.stream).map_err(|error| error.within("group"))?, group.name))
}

pub(crate) fn group_in(group: Option<proto::GroupRef>) -> Result<GroupSelector, CallError> {
    let (stream, name) = split(group)?;
    Ok(GroupSelector { stream, name: consumer_name_in(&name, "group.name")? })
}

pub(crate) fn kcl_application_in(group: Option<proto::GroupRef>) -> Result<(StreamSelector, String), CallError> {
    let (stream, table) = split(group)?;
    if table.len() > TABLE_NAME_BYTES_MAX {
        return Err(CallError::field("group.name", &format!("must have at most {TABLE_NAME_BYTES_MAX} characters")));
    }
    Ok((stream, table))
}

pub(crate) fn start_in(start: Option<proto::GroupStart>) -> Result<Option<GroupStart>, CallError> {
    let start = start.and_then(|start| start.at).map(|at| match at {
        At::Oldest(true) => Ok(GroupStart::Oldest),
        At::Latest(true) => Ok(GroupStart::Latest),
        At::Timestamp(time) => time_in(&time, "start.timestamp").map(GroupStart::Timestamp),
        At::Oldest(false) | At::Latest(false) => {
            Err(CallError::field("start", "must not set oldest or latest to false"))
        }
    });
    start.transpose()
}

pub(crate) fn consume_in(request: proto::ConsumeRequest) -> Result<Consume, CallError> {
    let name = request.worker_name;
    if name.len() > WORKER_NAME_BYTES_MAX || name.chars().any(char::is_control) {
        let rule = format!("must have at most {WORKER_NAME_BYTES_MAX} bytes and no control characters");
        return Err(CallError::field("worker_name", &rule));
    }
    let lease_time = request.lease_time.map(|time| {
        let rule = || format!("must be from {:?} to {:?}", LEASE_TIMES.start(), LEASE_TIMES.end());
        let time = Duration::try_from(time).ok().filter(|time| LEASE_TIMES.contains(time));
        time.ok_or_else(|| CallError::field("lease_time", &rule()))
    });
    Ok(Consume {
        group: group_in(request.group)?,
        worker_name: Some(name).filter(|name| !name.is_empty()),
        start: start_in(request.start)?.unwrap_or(GroupStart::Oldest),
        lease_time: lease_time.transpose()?,
        records_max: Some(request.max_records).filter(|count| *count > 0),
    })
}

pub(crate) fn checkpoint_in(
    request: proto::CheckpointRequest,
) -> Result<(Option<proto::GroupRef>, GroupUpdate), CallError> {
    let lease = request.lease.ok_or_else(|| CallError::field("lease", "must be set to the lease of an event"))?;
    let shard =
        ShardId::parse(&lease.shard_id).map_err(|_| CallError::field("lease.shard_id", "must be a shard id"))?;
    let checkpoint = request.position.map(|position| {
        let invalid = |_| CallError::field("position.sequence_number", "must be the sequence number of a record");
        let sequence_number = SequenceNumber::parse(&position.sequence_number).map_err(invalid)?;
        Ok::<_, CallError>(Checkpoint { sequence_number, sub_sequence_number: position.sub_sequence_number })
    });
    let release = match proto::Release::try_from(request.release) {
        Ok(proto::Release::Unspecified) => Release::Keep,
        Ok(proto::Release::HandOver) => Release::HandOver,
        Ok(proto::Release::Finish) => Release::Finish,
        Err(_) => return Err(CallError::field("release", "must be a value of the enum Release")),
    };
    Ok((
        lease.group,
        GroupUpdate::Checkpoint(LeaseId { shard, epoch: Epoch(lease.epoch) }, checkpoint.transpose()?, release),
    ))
}

fn checkpoint_out(checkpoint: Checkpoint) -> proto::RecordPosition {
    let Checkpoint { sequence_number, sub_sequence_number } = checkpoint;
    proto::RecordPosition { sequence_number: sequence_number.to_string(), sub_sequence_number }
}

fn start_out(start: GroupStart) -> proto::RecordPosition {
    let (name, sub_sequence_number) = match start {
        GroupStart::Oldest => ("TRIM_HORIZON", None),
        GroupStart::Latest => ("LATEST", None),
        GroupStart::Timestamp(time) => ("AT_TIMESTAMP", Some(time.as_millis())),
    };
    proto::RecordPosition { sequence_number: name.to_owned(), sub_sequence_number }
}

pub(crate) fn event_out(
    group: &Option<proto::GroupRef>,
    event: GroupEvent,
    reports_start: bool,
    accepts_compressed: bool,
) -> Result<proto::ConsumeResponse, CallError> {
    let out = |id: LeaseId| proto::Lease { group: group.clone(), shard_id: id.shard.to_string(), epoch: id.epoch.0 };
    let event = match event {
        GroupEvent::Heartbeat(worker, lease_time) => {
            let worker = Some(proto::Worker { group: group.clone(), id: worker.0 });
            Event::Heartbeat(Heartbeat { worker, lease_time: duration_out(lease_time) })
        }
        GroupEvent::Granted { lease, generation, checkpoint, start } => {
            let checkpoint = checkpoint.map(checkpoint_out).or(start.filter(|_| reports_start).map(start_out));
            Event::Granted(Granted { lease: Some(out(lease)), generation, checkpoint })
        }
        GroupEvent::Records { lease, records, millis_behind_latest, .. } => {
            let is_too_dense = records.chunks.plain_bytes() > records.chunks.list_bytes() * COMPRESSION_RATIO_MAX;
            let (records, packed) = records_out(records, accepts_compressed && !is_too_dense)?;
            Event::Records(Records { lease: Some(out(lease)), records, millis_behind_latest, packed })
        }
        GroupEvent::Trimmed(lease, gap) => {
            Event::Trimmed(Trimmed { lease: Some(out(lease)), gap: Some(super::gap_out(gap)) })
        }
        GroupEvent::Revoked(lease) => Event::Revoked(out(lease)),
        GroupEvent::ShardEnded(lease) => Event::ShardEnded(out(lease)),
        GroupEvent::Released(lease) => Event::Released(out(lease)),
        GroupEvent::Unreadable(lease, error) => {
            Event::Unreadable(Unreadable { lease: Some(out(lease)), error: Some(error_message(&error, "")) })
        }
    };
    Ok(proto::ConsumeResponse { event: Some(event) })
}

pub(crate) fn summary_out(group: GroupSummary) -> list_consumer_groups_response::Group {
    list_consumer_groups_response::Group {
        name: group.key.name,
        generation: group.generation,
        worker_count: group.workers,
    }
}

pub(crate) fn description_out(group: GroupDescription) -> proto::DescribeConsumerGroupResponse {
    let shard_out = |progress: ShardProgress| describe_consumer_group_response::ShardProgress {
        shard_id: progress.shard.to_string(),
        owner: progress.owner,
        epoch: progress.epoch,
        checkpoint: progress.checkpoint.map(checkpoint_out),
        lag: progress.lag.and_then(duration_out),
        backlog: progress.backlog.map(|backlog| describe_consumer_group_response::Backlog {
            records: backlog.records,
            bytes: backlog.bytes,
            is_estimate: backlog.is_estimate,
            newest_sequence_number: backlog.newest.map(|number| number.to_string()),
        }),
    };
    let gap_out = |gap: ExpiryGap| describe_consumer_group_response::ExpiryGap {
        shard_id: gap.shard.to_string(),
        start: time_out(gap.start),
        end: time_out(gap.end),
    };
    proto::DescribeConsumerGroupResponse {
        generation: group.generation,
        lease_time: group.lease_time.and_then(duration_out),
        workers: group.workers,
        shards: group.shards.into_iter().map(shard_out).collect(),
        gaps: group.gaps.into_iter().map(gap_out).collect(),
        delayed_time_left: group.delayed_time_left.and_then(duration_out),
    }
}
