//! The commands that manage, write and read streams. The `anabranch` binary adds [`Command`] to its own.

#![allow(clippy::disallowed_methods, reason = "a client never runs in the simulator, so it uses Tokio directly")]

mod args;
mod consumer;
mod lines;
mod output;
mod printer;
mod put;
mod read;
mod stream;

use anabranch_client::{Error, ErrorKind};
use args::Connection;
use clap::Subcommand;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The exit code after a signal that left work undone.
const INTERRUPTED: u8 = 130;

/// The data commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe, reshard or delete streams.
    Stream(stream::StreamArgs),
    /// Write one record per line of files or standard input.
    Put(put::PutArgs),
    /// Print the records of all shards as they arrive.
    Tail(read::TailArgs),
    /// Print records as a worker of a consumer group, and checkpoint them.
    Consume(read::ConsumeArgs),
    /// List, describe, reset or delete consumer groups.
    Consumer(consumer::ConsumerArgs),
}

/// A failed command.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    message: String,
    /// 1 for a failure, 2 for an invalid setting, and 130 after an interruption.
    pub exit_code: u8,
}

/// A signal ended a command before its work was done.
#[derive(Debug, thiserror::Error)]
#[error("interrupted")]
struct Interrupted;

/// Runs a command to its end.
///
/// # Errors
/// A message that is safe for a terminal. It says what to do next, if that is known.
pub fn run(command: Command) -> Result<(), Failure> {
    // The client library logs its retries.
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(std::io::stderr);
    drop(log.without_time().with_target(false).with_ansi(false).try_init());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| explain(&error.into()))?;
    let result = runtime.block_on(async {
        match command {
            Command::Stream(args) => stream::run(args).await,
            Command::Put(args) => put::run(args).await,
            Command::Tail(args) => read::tail(args).await,
            Command::Consume(args) => read::consume(args).await,
            Command::Consumer(args) => consumer::run(args).await,
        }
    });
    // A thread may be blocked on standard input or output.
    runtime.shutdown_background();
    result.map_err(|error| explain(&error))
}

fn explain(error: &anyhow::Error) -> Failure {
    let cause = error.downcast_ref::<Error>();
    let exit_code = match cause.map(Error::kind) {
        Some(ErrorKind::Config) => 2,
        _ if error.is::<Interrupted>() => INTERRUPTED,
        _ => 1,
    };
    let mut message = output::escape(format!("{error:#}").as_bytes());
    if let Some(hint) = cause.and_then(hint) {
        message = format!("{message}\nhint: {hint}");
    }
    Failure { message, exit_code }
}

fn hint(error: &Error) -> Option<&'static str> {
    // The server has one code for each missing resource, and only its message names the kind.
    let text = error.to_string();
    Some(match error.kind() {
        ErrorKind::NotFound if text.starts_with("Consumer group") => {
            "`anabranch consumer ls STREAM` lists the groups, and `anabranch consume` creates one"
        }
        ErrorKind::NotFound if text.starts_with("Stream") => {
            "`anabranch stream ls` lists the streams, and `anabranch stream create NAME` creates one"
        }
        ErrorKind::NotFound | ErrorKind::InUse => "`anabranch stream describe STREAM` shows the status and the shards",
        ErrorKind::Denied if error.code() == Some("AccessDeniedException") => {
            "use an access key whose policies allow this action"
        }
        ErrorKind::Denied => {
            "set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION to values that the server accepts"
        }
        ErrorKind::Unavailable if text.contains("certificate") => {
            "give the server's certificate authority with --ca-file, and use a host name that its certificate has"
        }
        ErrorKind::Unavailable | ErrorKind::UnknownOutcome if error.code().is_none() => {
            "check --endpoint or ANABRANCH_ENDPOINT, including http or https. `anabranch dev` starts a local node"
        }
        ErrorKind::Unavailable | ErrorKind::UnknownOutcome | ErrorKind::TimedOut => {
            "`anabranch health` checks the cluster, and `anabranch stream describe STREAM` shows the load"
        }
        ErrorKind::Throttled => "run the command again later",
        _ => return None,
    })
}

/// Returns a token that SIGINT or SIGTERM cancels. A second signal ends the process at once.
fn stop_on_signal() -> std::io::Result<CancellationToken> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let stop = CancellationToken::new();
    let token = stop.clone();
    tokio::spawn(async move {
        for _ in 0..2 {
            tokio::select! {
                _ = interrupt.recv() => token.cancel(),
                _ = terminate.recv() => token.cancel(),
            }
        }
        std::process::exit(INTERRUPTED.into());
    });
    Ok(stop)
}
