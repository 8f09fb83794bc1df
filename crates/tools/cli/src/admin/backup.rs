//! `anabranch backup`: creates, lists and restores backups. Progress goes to stderr.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use crate::output::note;
use anabranch_backup::{
    BackupError, Created, Job, Node, Repository, RestoreOptions, Restored, S3Credentials, S3Options, Summary,
};
use anabranch_runtime::Env;
use bytes::Bytes;
use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand, value_parser};
use futures::future::LocalBoxFuture;
use std::cell::Cell;
use std::num::NonZeroUsize;
use std::time::Duration;

/// How long a call is retried while the cluster is unavailable. A node can restart in that time.
const UNAVAILABLE_MAX: Duration = Duration::from_secs(120);
/// The first pause between attempts. It doubles up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause between attempts. Only attempts that are this far apart are reported.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The store's keys have no flags, because other users of the host can read a command line.
pub const S3_KEY_VARIABLES: [&str; 3] =
    ["ANABRANCH_S3_ACCESS_KEY_ID", "ANABRANCH_S3_SECRET_ACCESS_KEY", "ANABRANCH_S3_SESSION_TOKEN"];

#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Back up a running cluster. Only records that the location does not have yet are uploaded.
    Create {
        /// Afterwards keep only this many backups, and delete the objects that only older ones use.
        #[arg(long, value_name = "COUNT")]
        keep: Option<NonZeroUsize>,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// List the backups at a location, oldest first. Needs no cluster.
    Ls(BackupArgs),
    /// Restore a backup into a new, empty cluster. Run it again to continue after an interruption.
    Restore {
        /// ID of the backup [default: the newest].
        #[arg(long)]
        id: Option<String>,
        /// Raise shorter retention periods to this one (24 to 8760), so that the records of an old backup do not expire.
        #[arg(long, value_name = "HOURS", value_parser = value_parser!(u64).range(24..=8_760))]
        min_retention: Option<u64>,
        /// Use this recovery generation (1 to 127) and write nothing to the location [default: the next unused one].
        #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u8).range(1..=127))]
        generation: Option<u8>,
        #[command(flatten)]
        args: BackupArgs,
    },
}

#[derive(Debug, Clone, Args)]
pub struct BackupArgs {
    /// A directory, or s3://BUCKET/PREFIX. S3 needs ANABRANCH_S3_ACCESS_KEY_ID and ANABRANCH_S3_SECRET_ACCESS_KEY.
    location: String,
    /// URL of an S3-compatible store [default: Amazon S3].
    #[arg(long, env = "ANABRANCH_S3_ENDPOINT", value_name = "URL")]
    s3_endpoint: Option<String>,
    /// Region of the bucket.
    #[arg(long, env = "ANABRANCH_S3_REGION", value_name = "REGION", default_value = "us-east-1")]
    s3_region: String,
    /// Without keys, get S3 credentials from web identity, the container's credential service or instance metadata.
    #[arg(long, env = "ANABRANCH_S3_INSTANCE_CREDENTIALS", value_parser = BoolishValueParser::new())]
    s3_instance_credentials: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The location or the settings of its store are invalid.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct InvalidStore(String);

impl BackupArgs {
    /// The store's settings, from the flags and the environment.
    fn s3_options(&self) -> Result<S3Options, InvalidStore> {
        let [id, secret, token] =
            S3_KEY_VARIABLES.map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()));
        let credentials = match (id, secret) {
            (Some(id), Some(secret)) => S3Credentials::Keys { id, secret, token },
            (None, None) if self.s3_instance_credentials => S3Credentials::Instance,
            (Some(_), None) | (None, Some(_)) if self.location.starts_with("s3://") => {
                let [id, secret, _] = S3_KEY_VARIABLES;
                return Err(InvalidStore(format!("set both {id} and {secret}")));
            }
            _ => S3Credentials::Missing,
        };
        Ok(S3Options { endpoint: self.s3_endpoint.clone(), region: self.s3_region.clone(), credentials })
    }
}

pub(super) async fn run(command: &BackupCommand) -> anyhow::Result<()> {
    let (BackupCommand::Create { args, .. } | BackupCommand::Ls(args) | BackupCommand::Restore { args, .. }) = command;
    let may_create = matches!(command, BackupCommand::Create { .. });
    let repository = match Repository::open(&args.location, &args.s3_options()?, may_create) {
        Err(BackupError::Settings(reason)) => return Err(InvalidStore(reason).into()),
        opened => opened?,
    };
    let connect = || {
        args.client.client().map(|client| RetryingNode { client, env: Env::system(), has_responded: Cell::new(false) })
    };
    match command {
        BackupCommand::Ls(_) => list(&repository, &args.client).await,
        BackupCommand::Create { keep, .. } => {
            let node = connect()?;
            let created = Job::new(&repository, &node, &node.env, &note).create(*keep).await?;
            args.client.print(&created, &created_to_text(&created))
        }
        BackupCommand::Restore { id, min_retention, generation, .. } => {
            let node = connect()?;
            let retention_min = Duration::from_secs(min_retention.unwrap_or(0) * 3_600);
            let options = RestoreOptions { id: id.clone(), generation: *generation, retention_min };
            let restored = Job::new(&repository, &node, &node.env, &note).restore(&options).await?;
            warnings(&restored).iter().for_each(|warning| note(&format!("WARNING: {warning}")));
            let text = format!("restored backup {}: {}", restored.backup.id, contents(&restored.backup));
            args.client.print(&restored, &text)
        }
    }
}

struct RetryingNode {
    client: AdminClient,
    env: Env,
    /// Nothing is retried until a node has responded, because the endpoints are probably wrong.
    has_responded: Cell<bool>,
}

impl Node for RetryingNode {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        Box::pin(async move {
            let env = &self.env;
            let (until, mut pause) = (env.clock.monotonic() + UNAVAILABLE_MAX, PAUSE_FIRST);
            loop {
                let result = self.client.call_backup(message.clone()).await;
                if !matches!(result, Err(CallError::Unreachable(_))) {
                    self.has_responded.set(true);
                }
                let error = match result {
                    Ok(reply) => return Ok(reply),
                    Err(error) => error,
                };
                if !error.is_retryable() || !self.has_responded.get() || env.clock.monotonic() >= until {
                    return Err(BackupError::Failed(error.to_string()));
                }
                if pause == PAUSE_MAX {
                    note(&format!("{error}; retrying"));
                }
                env.sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        })
    }
}

/// An unreadable manifest gets a warning, so that the other backups are still listed.
async fn list(repository: &Repository, args: &ClientArgs) -> anyhow::Result<()> {
    let mut backups = Vec::new();
    for summary in repository.summaries().await? {
        match summary {
            Err(error @ BackupError::Object { .. }) => note(&format!("WARNING: {error}")),
            summary => backups.push(summary?),
        }
    }
    let mut text =
        format!("{:<22}{:>7}{:>8}{:>8}{:>14}{:>16}\n", "ID", "STREAMS", "TABLES", "GROUPS", "RECORDS", "BYTES");
    for Summary { id, streams, tables, consumer_groups, records, bytes, .. } in &backups {
        text += &format!("{id:<22}{streams:>7}{tables:>8}{consumer_groups:>8}{records:>14}{bytes:>16}\n");
    }
    args.print(&serde_json::json!({ "backups": backups }), &text)
}

fn contents(backup: &Summary) -> String {
    let Summary { streams, tables, consumer_groups, records, bytes, .. } = backup;
    format!("{streams} streams, {tables} tables, {consumer_groups} consumer groups, {records} records, {bytes} bytes")
}

fn created_to_text(created: &Created) -> String {
    let Created { backup, uploaded_records, uploaded_bytes, deleted } = created;
    let mut text = format!("created backup {}: {}\n", backup.id, contents(backup));
    text += &format!("uploaded {uploaded_records} records, {uploaded_bytes} bytes\n");
    text.extend(deleted.iter().map(|id| format!("deleted backup {id}\n")));
    text
}

fn warnings(restored: &Restored) -> Vec<String> {
    let mut warnings = Vec::new();
    if !restored.master_keys.is_empty() {
        let keys = restored.master_keys.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let remedy = "every gateway needs the key file of the old cluster";
        warnings.push(format!("the backup has encrypted records: {remedy}, with the master keys {keys}"));
    }
    if !restored.expired_streams.is_empty() {
        let streams = restored.expired_streams.join(", ");
        let remedy = "to keep them, restore into a new cluster with --min-retention";
        warnings.push(format!("all records of {streams} are older than the retention period and expire now: {remedy}"));
    }
    warnings
}
