//! The operations that manage queues and channels.
//!
//! A change is complete when its call returns. As in AWS, its response still has the status CREATING or UPDATING.

mod channel_input;
mod channels;
mod list;
mod members;
mod queues;

pub(super) use channels::{create_channel, delete_channel, describe_channel, update_channel};
pub(super) use list::{list_channels, list_queues};
pub(super) use queues::{create_queue, delete_queue, describe_queue, update_queue};

use crate::model::Fields;
use anabranch_service::{ApiError, ErrorCode};

/// Takes a text that the model requires.
fn text(fields: &mut Fields, name: &str) -> String {
    fields.text(name).expect("the model requires it")
}

/// Takes a structure that the model requires.
fn structure(fields: &mut Fields, name: &str) -> Fields {
    fields.fields(name).expect("the model requires it")
}

/// Takes the one entry of `StreamConfigurationList`.
fn only_stream(fields: &mut Fields) -> Result<Fields, ApiError> {
    let entries = fields.structures("StreamConfigurationList").expect("the model requires it");
    <[Fields; 1]>::try_from(entries).map(|[entry]| entry).map_err(|entries| {
        let message = format!("StreamConfigurationList must have exactly one entry, not {}.", entries.len());
        ApiError::new(ErrorCode::Validation, message)
    })
}
