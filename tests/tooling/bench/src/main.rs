//! The load generator of `cargo xtask bench`.
//!
//! ```text
//! events             --events FILE --count N        write N JSON events to a file
//! stream             --shards N                     create a stream and wait until it is active
//!                    [--encrypted true]             with the key alias/aws/kinesis
//! put                --records N                    PutRecords, or PutRecord if N is 1
//!                    [--idle-stream S --idle-subscribers N]    also subscribe to N shards of another stream
//!                    [--idempotent false]           send no invocation ids
//! produce            --records N                    gRPC Produce, with one stream on each connection
//!                    [--packed false]               send one message per record, as to an older server
//!                    [--events FILE]                send the file's lines instead of random bytes
//!                    [--count N]                    end after N records
//! read               --shards N --count C           read a stream of C records once, with GetRecords
//! follow             --shards N --count C           the same with gRPC Follow
//!                    [--packed false]               request the records one by one, not in chunks
//! job                --records N --events FILE      our producer over TLS, while A applications follow all S shards
//!                    --applications A --shards S --ca-file FILE
//!                    [--callers N]                  each connection has N puts of --records in flight
//!                    [--buffer-bytes B] [--buffer-ms T]    the producer's max_buffer_bytes and max_buffer_time
//!                    [--backlog N]                  writers pause while an application lacks N records
//!                    [--aggregate true]             pack the records as KPL does; needs 0 applications
//! aws-job                                           the same with PutRecords and SubscribeToShard
//! turns, aws-turns   [--rounds N] [--callers C]     for each line of input, N rounds of C puts of those two jobs
//!                    [--calls N]                    each caller makes N puts in a round, without a pause
//! steady-turns       --program P --records N        for each line of input, `P put` gets N events, one a millisecond
//! poll-turns         --rounds N --shards S --ca-file FILE    for each line of input, N empty GetRecords
//! queue              --records N                    workers receive and acknowledge up to N records a call
//!                    --backlog B                    measure the rate at which they drain B records
//!                    | --records-per-second R       or the time from a put to its receive
//! jetstream-create                                  create a stream with one replica on each server
//! jetstream-publish                                 publish one record per message
//! jetstream-queue                                   the same as `queue`, on a work-queue stream
//!
//! all but events     --address A[,A...] --stream S [--pids P[,P...]]
//! every write load   --connections N --seconds T [--warm-up-seconds W] [--records-per-second R] [--record-bytes B]
//!                    [--stop-file FILE]             end a closed loop early once this file exists
//! ```
//! A rate selects an open loop. `--pids` names the server processes whose CPU time is measured. Each load prints one
//! line of JSON.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]
#![allow(clippy::disallowed_methods, reason = "a benchmark measures real time and is never simulated")]

mod args;
mod backlog;
mod catch_up;
mod cpu;
mod events;
mod follow;
mod http;
mod idle;
mod jetstream;
mod job;
mod link;
mod pace;
mod produce;
mod put;
mod queue;
mod report;
mod requests;
mod sigv4;
mod stream;
mod window;

use args::Args;
use std::process::ExitCode;
use tokio::runtime::Builder;

fn main() -> ExitCode {
    let mut words = std::env::args().skip(1);
    let command = words.next().unwrap_or_default();
    match Args::parse(words).and_then(|args| execute(&command, &args)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: &str, args: &Args) -> anyhow::Result<()> {
    // Writers get one thread, because the servers need the other cores. Readers must decode what they receive.
    let is_read = matches!(command, "read" | "follow" | "job" | "aws-job" | "turns" | "aws-turns" | "poll-turns");
    let mut runtime = if is_read { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    runtime.enable_all().build()?.block_on(async {
        match command {
            "events" => events::write(args),
            "stream" => stream::create(args).await,
            "put" => put::run(args).await,
            "produce" => produce::run(args).await,
            "read" => backlog::run(args, catch_up::read).await,
            "follow" => follow::run(args).await,
            "job" => job::run::<job::Grpc>(args).await,
            "aws-job" => job::run::<job::Aws>(args).await,
            "turns" => job::turns::put::<job::Grpc>(args).await,
            "aws-turns" => job::turns::put::<job::Aws>(args).await,
            "poll-turns" => job::turns::poll(args).await,
            "steady-turns" => job::turns::steady(args).await,
            "queue" => queue::run::<queue::GrpcQueue>(args).await,
            "jetstream-queue" => queue::run::<jetstream::WorkQueue>(args).await,
            "jetstream-create" => jetstream::create(args).await,
            "jetstream-publish" => jetstream::publish(args).await,
            other => anyhow::bail!("unknown command {other:?}; the crate's documentation lists the commands"),
        }
    })
}
