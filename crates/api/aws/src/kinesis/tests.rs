//! Tests of both encodings against a backend that records its requests.

mod account;
mod any_input;
mod encryption;
mod fast_and_checked;
mod modes;
mod monitoring;
mod no_member_is_dropped;
mod policies;
mod recorder;
mod rejections;
mod requests;
mod responses;
mod responses_fit_the_model;
mod tags;
