//! `anabranch apply`: makes a cluster's streams match a file.

mod file;
mod plan;

pub(crate) use file::InvalidFile;

use crate::Connection;
use crate::args::Listing;
use crate::output::{self, counted, escape, note, progress, read_yes};
use crate::rights::if_allowed;
use crate::stream::setting::{Setting, tag_list};
use crate::stream::{CONCURRENT_STREAMS, describe_latest};
use anabranch_client::proto::VerifyOperatorRequest;
use anabranch_client::proto::account_client::AccountClient;
use anabranch_client::proto::{CreateStreamRequest, StreamMode};
use anabranch_client::{Client, ErrorKind};
use anyhow::{Context, ensure};
use clap::Args;
use file::Wanted;
use futures::{StreamExt, TryStreamExt, stream};
use plan::{Change, Plan};
use serde::Serialize;
use std::io::{IsTerminal, stdin};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// TOML file with a [[streams]] table for each stream, as `stream settings` prints it. `-` is standard input.
    file: PathBuf,
    /// Only print the plan. Exits with 3 if anything differs.
    #[arg(long)]
    dry_run: bool,
    /// Allow the changes that remove records, without a question.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
#[error("the streams differ from the file; without --dry-run, this command changes them")]
pub(crate) struct Differs;

#[derive(Serialize)]
struct Report {
    changes: Vec<Line>,
}

/// One change, as it is printed.
#[derive(Serialize)]
struct Line {
    stream: String,
    /// `exists` for the creation of a stream.
    setting: &'static str,
    from: Option<toml::Value>,
    to: toml::Value,
    needs_operator: bool,
    removes_records: bool,
}

pub(crate) async fn run(args: ApplyArgs) -> anyhow::Result<()> {
    let wanted = file::read(&args.file)?;
    let client = &args.connection.open().await?;

    let bar = progress("{wide_bar} {pos}/{len} streams compared", Some(wanted.len() as u64));
    let plans = stream::iter(&wanted).map(|stream| compare(client, stream, &args.file)).buffered(CONCURRENT_STREAMS);
    let mut plans: Vec<Plan> = plans.inspect(|_| bar.inc(1)).try_collect().await?;
    bar.finish_and_clear();
    plans.retain(|plan| !plan.is_empty());

    let report = Report { changes: plans.iter().flat_map(lines).collect() };
    output::list(args.listing, &report, |Report { changes }| match &changes[..] {
        [] => format!("nothing to change in {}", counted(wanted.len() as u64, "stream")),
        changes => changes.iter().map(to_text).collect::<Vec<_>>().join("\n"),
    })?;
    if plans.is_empty() {
        return Ok(());
    }
    ensure!(!args.dry_run, Differs);

    if report.changes.iter().any(|change| change.needs_operator) {
        let send = |c, request| async move { AccountClient::new(c).verify_operator(request).await };
        // After any other failure, the change itself finds out. A node of 0.7.0 lacks the call.
        let is_denied = matches!(if_allowed(client.call(VerifyOperatorRequest {}, send).await), Ok(None));
        ensure!(!is_denied, "nothing was changed: run this as an operator, or remove the settings that need one");
    }
    if !args.yes && report.changes.iter().any(|change| change.removes_records) {
        ensure!(stdin().is_terminal(), "nothing was changed: the plan removes records, which needs --yes");
        note("This permanently removes the records that are older than the new retention. Type yes to continue:");
        ensure!(read_yes().await?, "nothing was changed");
    }

    for plan in &plans {
        carry_out(client, plan).await?;
        note(&format!("{} {}", if plan.is_new { "created" } else { "changed" }, plan.stream));
    }
    Ok(())
}

async fn compare(client: &Client, wanted: &Wanted, path: &Path) -> anyhow::Result<Plan> {
    let name = wanted.name.as_str();
    let current = async {
        // An interrupted run may have left a reshard running.
        let summary = match describe_latest(client, name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            summary => summary?,
        };
        let mut current = Setting::of_stream(&summary, &client.describe_stream_storage(name).await?);
        if wanted.get("tags").is_some() {
            current.push(Setting::tags_of(client, name).await?);
        }
        if wanted.get("policy").is_some() {
            current.push(Setting::policy_of(client, name).await?);
        }
        anyhow::Ok(Some((summary.arn, current)))
    };
    let current =
        current.await.with_context(|| format!("cannot read the settings of {name}, so nothing was changed"))?;
    let (arn, current) = current.unzip();
    let checked = arn.map_or(Ok(()), |arn| file::check_policy(wanted, &arn));
    Ok(checked.and_then(|()| Plan::new(wanted, current)).map_err(|fault| fault.in_file(path))?)
}

fn lines(plan: &Plan) -> Vec<Line> {
    let line = |setting, from, to| Line {
        stream: plan.stream.clone(),
        setting,
        from,
        to,
        needs_operator: false,
        removes_records: false,
    };
    let of_change = |change: &Change| Line {
        needs_operator: change.needs_operator(),
        removes_records: plan.removes_records(change),
        ..line(change.to.key(), change.from.as_ref().filter(|_| !plan.is_new).map(Setting::value), change.to.value())
    };
    let creation = plan.is_new.then(|| line("exists", Some(false.into()), true.into()));
    creation.into_iter().chain(plan.changes.iter().map(of_change)).collect()
}

fn to_text(line: &Line) -> String {
    let shown = |value: &toml::Value| match value.as_str() {
        Some("") => "none".to_owned(),
        // A policy, on one line.
        Some(text) => text.split_whitespace().collect::<Vec<_>>().join(" "),
        None => value.to_string(),
    };
    let change = match (line.setting, &line.from) {
        ("exists", _) => "create".to_owned(),
        (setting, Some(from)) => format!("{setting} {} -> {}", shown(from), shown(&line.to)),
        (setting, None) => format!("{setting} {}", shown(&line.to)),
    };
    let operator = if line.needs_operator { " (needs an operator)" } else { "" };
    let removal = if line.removes_records { " (removes records)" } else { "" };
    escape(format!("{}: {change}{operator}{removal}", line.stream).as_bytes())
}

async fn carry_out(client: &Client, plan: &Plan) -> anyhow::Result<()> {
    let name = &plan.stream;
    let failed = |what: &str| format!("cannot {what}; the earlier changes stay, and the next run continues here");
    let mut changes: Vec<_> = plan.changes.iter().collect();
    if plan.is_new {
        let mut request = CreateStreamRequest { name: name.clone(), shard_count: 1, ..Default::default() };
        changes.retain(|change| !add_to_creation(&mut request, &change.to));
        let _spinner = progress("{spinner} creating the shards, {elapsed}", None);
        let created = client.call_once(request, |c, request| async move { c.streams().create_stream(request).await });
        created.await.with_context(|| failed(&format!("create {name}")))?;
    }
    for Change { from, to } in changes {
        let is_exposed = matches!((from, to), (Some(Setting::Encryption(None)), Setting::Encryption(Some(_))));
        let state = if is_exposed { ", which stores its records unencrypted" } else { "" };
        let changed = to.set(client, name, from.as_ref()).await;
        changed.with_context(|| failed(&format!("change the {} of {name}{state}", to.key())))?;
    }
    Ok(())
}

/// Returns whether CreateStream can set it.
fn add_to_creation(request: &mut CreateStreamRequest, setting: &Setting) -> bool {
    match setting {
        Setting::Mode(mode) => request.set_mode(StreamMode::from(*mode)),
        Setting::Shards(count) => request.shard_count = *count,
        Setting::Distribution(strategy) => request.record_distribution_strategy = (*strategy).into(),
        Setting::MaxRecordBytes(bytes) => request.max_record_bytes = Some(*bytes),
        Setting::Tags(tags) => request.tags = tag_list(tags),
        _ => return false,
    }
    true
}
