//! The public items that release 0.7.0 added. The test is that this file compiles.
//!
//! If it stops compiling, so do released programs. Edit it only for a break that the changelog's required actions list.

use anabranch_client::{ConsumerConfig, Error, Producer};
use std::time::Duration;

const _: fn(ConsumerConfig) -> Option<Duration> = |config| config.max_wait;

const _: fn(&Producer) = |producer| {
    fn check(_: impl Future<Output = Result<(), Error>> + Send) {}
    check(producer.try_flush());
};
