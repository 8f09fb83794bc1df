//! The services of `anabranch.v1`: from message to trait call to message.

mod account;
mod consumer_groups;
mod consumers;
mod records;
mod resources;
mod stream_settings;
mod streams;
