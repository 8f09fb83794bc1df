//! The Kinesis API model, and the type and constraint checks that it drives.
//!
//! Source: `model/kinesis-api.json`, the service description that AWS publishes with botocore. `recorded.rs` lists
//! where recorded AWS responses differ from it. This module does not know what the operations do.

mod blob;
mod constraints;
mod document;
mod format;
mod load;
mod pattern;
mod read;
mod recorded;
mod shape;
mod type_error;
mod well_formed;

pub(crate) use constraints::{absent, check};
pub(crate) use document::{Document, Fields};
pub(crate) use load::MODEL;
pub(crate) use read::read;
#[cfg(any(test, feature = "bad-inputs"))]
pub(crate) use shape::{Bounds, Kind, Presence, Shape, Structure};
pub(crate) use well_formed::is_well_formed;
