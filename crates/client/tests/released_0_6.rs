//! The public items that release 0.6.0 added. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.

use anabranch_client::{Client, ClientConfig, ConsumerConfig, Credentials, Error};
use std::num::NonZeroU32;
use std::time::Duration;

const _: fn(ClientConfig) -> Option<String> = |config| config.tls_server_name;
const _: fn(ConsumerConfig) -> Option<NonZeroU32> = |config| config.max_records;

const _: fn(Credentials, std::sync::mpsc::Receiver<Credentials>) -> Credentials =
    |credentials, changes| credentials.reloaded_by(move || changes.try_recv().ok());

const _: fn(&Client, &str, &str, bool) = |client, stream, name, kcl| {
    fn check(_: impl Future<Output = Result<Option<Duration>, Error>> + Send) {}
    check(client.delayed_time_left(stream, name, kcl));
};
