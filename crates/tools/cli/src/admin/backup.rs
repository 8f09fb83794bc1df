//! `anabranch backup`. Progress goes to stderr.

mod adopt;
mod node;
mod salvage;
mod steps;
mod text;

use super::ClientArgs;
use crate::output::note;
use crate::stream::retention_hours;
use crate::values;
use anabranch_backup::{
    BackupError, CreateOptions, Created, Job, Keep, PruneOptions, Repository, RestoreOptions, S3Credentials, S3Options,
};
use anabranch_runtime::Env;
use anabranch_types::StreamName;
use anyhow::ensure;
use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand, value_parser};
use node::RetryingNode;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

const INTERVAL_MIN: Duration = Duration::from_secs(5);
const INTERVAL_MAX: Duration = Duration::from_secs(86_400);

/// The store's keys have no flags, because other users of the host can read a command line.
pub const S3_KEY_VARIABLES: [&str; 3] =
    ["ANABRANCH_S3_ACCESS_KEY_ID", "ANABRANCH_S3_SECRET_ACCESS_KEY", "ANABRANCH_S3_SESSION_TOKEN"];

#[derive(Debug, Clone, Subcommand)]
pub enum BackupCommand {
    /// Back up a running cluster. Only records that the location does not have yet are uploaded.
    Create {
        /// Keep running, and start a backup at this interval (5s to 24h). Each replaces the last; one per hour is kept.
        #[arg(long, value_name = "DURATION", value_parser = interval)]
        every: Option<Duration>,
        /// Wait for a cluster that has not started yet, instead of failing.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        keep: KeepArgs,
        /// Name the objects of the tier instead of copying their records. A restore then needs that tier.
        #[arg(long)]
        refer_to_tier: bool,
        /// Replace all other clusters and later generations at the location. A plain restore then takes this backup.
        #[arg(long)]
        take_over: bool,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// Turn the data directories of stopped nodes into a backup, after a majority was lost. Changes none of their files.
    Salvage {
        /// Data directory of a surviving node. Can be repeated. For other machines, run the command on each.
        #[arg(long, value_name = "DIR", required = true, num_args = 1..)]
        data_dir: Vec<PathBuf>,
        /// The cluster's tier, which is read with the same S3 options. `none` leaves its records out, as gaps.
        #[arg(long, value_name = "LOCATION")]
        tier: Option<String>,
        /// Name the objects of the tier instead of copying their records. A restore then needs that tier.
        #[arg(long, conflicts_with = "tier")]
        refer_to_tier: bool,
        /// Add the backup although the location belongs to another cluster or a later generation.
        #[arg(long)]
        take_over: bool,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// List the backups at a location, oldest first. Needs no cluster.
    Ls(BackupArgs),
    /// Read every object of the backups, and exit with 1 if one is corrupt. Needs no cluster.
    Verify {
        /// ID of one backup [default: all].
        #[arg(long)]
        id: Option<String>,
        /// The tier that backups refer to, which is read with the same S3 options.
        #[arg(long, value_name = "LOCATION")]
        tier: Option<String>,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// Delete backups, and the objects that no backup uses. Needs no cluster and no free space.
    Prune {
        #[command(flatten)]
        keep: KeepArgs,
        /// The cluster whose backups --keep and --keep-for apply to, if the location has several.
        #[arg(long, value_name = "ID")]
        cluster: Option<String>,
        /// Delete this backup, even if it is the newest or is unreadable. Can be repeated.
        #[arg(long)]
        id: Vec<String>,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// Restore a backup into an empty cluster, or chosen streams into any. Run it again to continue after an interruption.
    Restore {
        /// ID of the backup [default: the newest, or with --stream the newest that has the stream].
        #[arg(long)]
        id: Option<String>,
        /// Restore only this stream and its consumer groups, also into a cluster that is in use. Can be repeated.
        #[arg(long, value_name = "NAME")]
        stream: Vec<String>,
        /// Restore the one --stream as a copy with this name, without its registered consumers, queues and channel.
        #[arg(long = "as", value_name = "NEW", requires = "stream", value_parser = |text: &str| StreamName::new(text))]
        new_name: Option<StreamName>,
        /// Raise shorter retention periods to this one (24 to 8760), so that consumers get more time.
        #[arg(long, value_name = "HOURS", value_parser = min_retention_hours)]
        min_retention: Option<u64>,
        /// Use this recovery generation (1 to 127) and do not record it, as in a drill [default: the next unused one].
        #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u8).range(1..=127))]
        generation: Option<u8>,
        /// Continue past gaps, corrupt objects and missing master keys. List what is left out, and then exit with 1.
        #[arg(long)]
        allow_gaps: bool,
        #[command(flatten)]
        args: BackupArgs,
    },
    /// Undo an unfinished restore: delete the streams and tables that it has created. Needs no location.
    CancelRestore(ClientArgs),
    /// Let a restored cluster delete the objects of the tier that it has borrowed. Fails while another cluster uses them.
    AdoptTier(ClientArgs),
}

#[derive(Debug, Clone, Copy, Args)]
pub struct KeepArgs {
    /// Keep the cluster's newest COUNT backups. Delete its others, and the objects that only they use.
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Keep its backups of this period before the newest one, such as 48h or 7d. A backup stays if either option keeps it.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    keep_for: Option<Duration>,
}

impl From<KeepArgs> for Keep {
    fn from(args: KeepArgs) -> Self {
        Keep { count: args.keep, duration: args.keep_for }
    }
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = values::duration(text).filter(|span| !span.is_zero());
    parsed.ok_or("use a number above 0 with a unit, such as 30s, 48h or 7d")
}

fn min_retention_hours(text: &str) -> Result<u64, &'static str> {
    let hours = text.parse::<u64>().or_else(|_| retention_hours(text)).ok();
    hours.filter(|hours| (24..=8_760).contains(hours)).ok_or("use 24 to 8760 hours, such as 48 or 7d")
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    Some(duration(text)?).filter(|span| (INTERVAL_MIN..=INTERVAL_MAX).contains(span)).ok_or("use 5s to 24h")
}

#[derive(Debug, Clone, Args)]
pub struct BackupArgs {
    /// A directory, or s3://BUCKET/PREFIX. S3 needs ANABRANCH_S3_ACCESS_KEY_ID and ANABRANCH_S3_SECRET_ACCESS_KEY.
    location: String,
    /// URL of an S3-compatible store. Start its host with `{bucket}.` for virtual-hosted addressing [default: Amazon S3].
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
    use BackupCommand::{Create, Ls, Prune, Restore, Salvage, Verify};
    let args = match command {
        Create { args, .. } | Ls(args) | Verify { args, .. } | Prune { args, .. } | Restore { args, .. } => args,
        Salvage { args, .. } => args,
        BackupCommand::CancelRestore(client) => return cancel_restore(client).await,
        BackupCommand::AdoptTier(client) => return adopt::run(client).await,
    };
    let may_create = matches!(command, Create { .. } | Salvage { .. });
    let s3 = args.s3_options()?;
    if let Some(warning) = s3.credentials.warning() {
        note(&format!("WARNING: {warning}"));
    }
    let repository = match Repository::open(&args.location, &s3, may_create) {
        Err(BackupError::Settings(reason)) => return Err(InvalidStore(reason).into()),
        opened => opened?,
    };
    let env = Env::system();
    let stop = crate::stop_on_signal()?;
    let job = Job::new(&repository, &env, &note);
    let result = stop.run_until_cancelled(execute(command, &job, &repository, &args.client)).await;
    job.unlock().await;
    match result {
        Some(result) => result,
        None if matches!(command, Create { every: Some(_), .. }) => Ok(()),
        None => Err(crate::Interrupted.into()),
    }
}

async fn execute(
    command: &BackupCommand,
    job: &Job<'_>,
    repository: &Repository,
    client: &ClientArgs,
) -> anyhow::Result<()> {
    match command.clone() {
        BackupCommand::Ls(_) => list(repository, client).await,
        BackupCommand::Create { every, wait, keep, take_over, refer_to_tier, .. } => {
            let node = RetryingNode::new(client.client()?);
            if wait {
                node.wait_for_response().await?;
            }
            let options = CreateOptions { keep: keep.into(), take_over, refers_to_tier: refer_to_tier };
            create(job, &node, options, every, client).await
        }
        BackupCommand::Salvage { data_dir, tier, refer_to_tier, take_over, args } => {
            let survivors =
                salvage::open(job, &data_dir, (tier.as_deref(), &args.s3_options()?), refer_to_tier).await?;
            salvage::run(job, &survivors, take_over, client).await
        }
        BackupCommand::Verify { id, tier, args } => {
            let mut verified = job.verify(id.as_deref()).await?;
            job.verify_references(&mut verified, tier.as_deref().zip(Some(&args.s3_options()?))).await?;
            client.print(&verified, &text::verified(&verified))?;
            ensure!(verified.corrupt.is_empty(), "{}", text::VERIFY_REMEDY);
            ensure!(
                verified.missing.is_empty(),
                "backups have gaps: each new backup tries to read those records again"
            );
            Ok(())
        }
        BackupCommand::Prune { keep, cluster, id, .. } => {
            let pruned = job.prune(&PruneOptions { keep: keep.into(), cluster, ids: id }).await?;
            client.print(&pruned, &text::pruned(&pruned))
        }
        BackupCommand::Restore { id, stream, new_name, min_retention, generation, allow_gaps, args } => {
            let retention_min = Duration::from_secs(min_retention.unwrap_or(0) * 3_600);
            let options = RestoreOptions {
                id,
                streams: stream.into_iter().collect(),
                new_name,
                generation,
                retention_min,
                allow_gaps,
            };
            let restored = job.restore(&RetryingNode::new(client.client()?), &options).await?;
            text::warnings(&restored).iter().for_each(|warning| note(&format!("WARNING: {warning}")));
            client.print(&restored, &(text::restored(&restored) + &steps::remaining(&restored, &options, &args)))?;
            let is_whole = restored.gaps.is_empty() && restored.undecryptable_streams.is_empty();
            let is_whole = is_whole && restored.backup.missing.is_empty();
            ensure!(is_whole, "the restore has finished and the cluster serves its streams, but records are missing");
            ensure!(
                restored.backup.problems.is_empty(),
                "the restore has finished and the cluster serves its streams, but the backup has the problems above"
            );
            Ok(())
        }
        BackupCommand::CancelRestore(_) => cancel_restore(client).await,
        BackupCommand::AdoptTier(_) => adopt::run(client).await,
    }
}

async fn create(
    job: &Job<'_>,
    node: &RetryingNode,
    options: CreateOptions,
    every: Option<Duration>,
    client: &ClientArgs,
) -> anyhow::Result<()> {
    let print = |created: &Created| client.print(created, &text::created(created));
    let Some(interval) = every else {
        let created = job.create(node, options).await?;
        print(&created)?;
        ensure!(created.backup.is_complete(), "{}", text::GAPS_REMEDY);
        return Ok(());
    };
    let done = |created: &Created| {
        // Backups must not end because their reader has.
        drop(print(created));
        if !created.backup.is_complete() {
            note(&format!("ERROR: {}", text::GAPS_REMEDY));
        }
    };
    tokio::select! {
        ended = job.create_every(node, interval, options, &done) => match ended? {},
        // Only a new process can get other variables.
        error = node.lasting_rejection() => {
            Err(anyhow::Error::new(error).context("the cluster keeps rejecting the key; start the backup with a valid one"))
        }
    }
}

async fn cancel_restore(client: &ClientArgs) -> anyhow::Result<()> {
    let cancelled = anabranch_backup::cancel_restore(&RetryingNode::new(client.client()?)).await?;
    client.print(&cancelled, &text::cancelled(&cancelled))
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
    args.print(&serde_json::json!({ "backups": backups }), &text::list(&backups))
}
