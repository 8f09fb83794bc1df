//! Moves the checkpoints of a stopped application from the source to the target.

mod group;
mod kcl;
mod translate;

use crate::state::State;
use crate::stream::Stream;
use anabranch_table::kcl::{AT_TIMESTAMP, LATEST, SHARD_END, TRIM_HORIZON};
use anyhow::Context;
use futures::future::LocalBoxFuture;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Debug, Clone)]
pub enum Application {
    /// The name of a lease table.
    Kcl(String),
    Group(String),
}

#[derive(Debug)]
pub struct CheckpointOptions {
    pub state: PathBuf,
    pub from: Application,
    pub to: Application,
    pub source_dynamodb: Option<String>,
    pub target_dynamodb: Option<String>,
    pub overwrite: bool,
    pub dry_run: bool,
}

/// How far a shard is processed.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Checkpoint {
    Start,
    /// KCL's `LATEST`, which names no record.
    Latest,
    /// The records that arrived before this time.
    Time(u64),
    /// Through this record, or through this part of it.
    Record(String, Option<u64>),
    End,
}

impl Checkpoint {
    /// As in a lease of KCL.
    fn text(&self) -> &str {
        match self {
            Checkpoint::Start => TRIM_HORIZON,
            Checkpoint::Latest => LATEST,
            Checkpoint::Time(_) => AT_TIMESTAMP,
            Checkpoint::Record(number, _) => number,
            Checkpoint::End => SHARD_END,
        }
    }
}

/// By shard id.
type Checkpoints = BTreeMap<String, Checkpoint>;

#[derive(Debug, Serialize)]
pub struct MovedCheckpoint {
    pub source_shard_id: String,
    pub source_checkpoint: String,
    pub target_shard_id: String,
    pub target_checkpoint: String,
    /// False if processed records may be delivered again.
    pub exact: bool,
}

/// Writes nothing unless every checkpoint can be translated. The mirror may be running.
pub fn move_checkpoints<'a>(
    source: &'a Stream,
    target: &'a Stream,
    options: CheckpointOptions,
) -> LocalBoxFuture<'a, anyhow::Result<Vec<MovedCheckpoint>>> {
    Box::pin(async move {
        let path = &options.state;
        let state = State::load(path)?;
        let state =
            state.with_context(|| format!("{} does not exist; pass the mirror's file with --state", path.display()))?;
        state.check_streams(path, &source.describe().await?.identity, Some(&target.describe().await?.identity))?;
        source.list().await?;
        let shards = target.list().await?;

        let (checkpoints, leases) = match &options.from {
            Application::Kcl(name) => kcl::Table::new(source, options.source_dynamodb.clone(), name)?.read().await?,
            Application::Group(name) => (group::read(source, name).await?, Vec::new()),
        };
        let (translated, moved) = translate::all(source, target, &state, path, checkpoints).await?;
        let translated = translate::complete(&shards, translated);

        match &options.to {
            _ if options.dry_run => {}
            Application::Kcl(name) => {
                let table = kcl::Table::new(target, options.target_dynamodb.clone(), name)?;
                table.clear(&leases, options.overwrite).await?;
                table.write(&shards, &translated, kcl::target_identifier(&leases, source, target)).await?;
            }
            Application::Group(name) => group::write(target, name, translated, options.overwrite).await?,
        }
        Ok(moved)
    })
}
