//! `anabranch node confirm-clock`.

use super::ClientArgs;
use super::client::CallError;
use super::text::size;
use anabranch_admin_api::{ClockPlan, ConfirmClock, Empty, NODE_CLOCK_PLAN, NODE_CONFIRM_CLOCK, PlanClock};
use anabranch_runtime::Env;
use anabranch_types::Timestamp;
use anyhow::bail;
use clap::Args;
use serde::Serialize;

#[derive(Debug, Clone, Args)]
pub struct ConfirmClockArgs {
    /// Print what would be deleted, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The command's JSON output.
#[derive(Serialize)]
struct Outcome {
    now_ms: u64,
    dry_run: bool,
    /// `None` from a node before 0.5.0.
    #[serde(flatten)]
    plan: Option<ClockPlan>,
}

pub(super) async fn confirm_clock(args: &ConfirmClockArgs) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let now_ms = Env::system().now().as_millis();
    let plan = match client.call(NODE_CLOCK_PLAN, &PlanClock { now_ms, confirm: !args.dry_run }).await {
        Err(error) if is_unknown_path(&error) && args.dry_run => {
            bail!("--dry-run needs a node of version 0.5.0 or later, and nothing was changed: {error}")
        }
        Err(error) if is_unknown_path(&error) => {
            let Empty {} = client.call(NODE_CONFIRM_CLOCK, &ConfirmClock { now_ms }).await?;
            None
        }
        plan => Some(plan?),
    };

    let outcome = Outcome { now_ms, dry_run: args.dry_run, plan };
    args.client.print(&outcome, &to_text(&outcome))
}

fn is_unknown_path(error: &CallError) -> bool {
    match error {
        CallError::Rejected { code, .. } => code == "NotFound",
        other => matches!(other, CallError::NotANode { .. }),
    }
}

fn to_text(Outcome { now_ms, dry_run, plan }: &Outcome) -> String {
    let date = |millis| Timestamp::from_millis(millis).to_rfc3339();
    let [confirmed, deleted, spared] =
        if *dry_run { ["would confirm", "would delete", "would spare"] } else { ["confirmed", "deleted", "spared"] };
    let head = format!("{confirmed} the time {}", date(*now_ms));
    let Some(plan) = plan else {
        return format!("{head}: this older node expires all streams by it, and does not report their records");
    };

    let mut lines = vec![head];
    for (verb, streams) in [(deleted, &plan.deleted), (spared, &plan.spared)] {
        lines.extend(streams.iter().map(|of| {
            let bytes = size(of.bytes_max);
            format!(
                "{verb} the records of {} from before {} (at most {bytes} on local disks)",
                of.stream,
                date(of.before_ms)
            )
        }));
    }
    if !plan.spared.is_empty() {
        lines.push("a protected stream is spared, and during an upgrade so are the others in its groups".to_owned());
    }
    if plan.is_paused {
        lines.push(format!("{deleted} no records: a recovery has paused expiry, so repeat the command after it"));
    } else if !plan.unknown_groups.is_empty() {
        lines.push(format!(
            "this omits the groups {:?}, because their leaders or the catalog are down or older: \
             repeat the command once `anabranch health` passes",
            plan.unknown_groups
        ));
    } else if plan.deleted.is_empty() {
        lines.push(format!("{deleted} no records"));
    }
    if *dry_run {
        lines.push("the other records of unprotected streams would expire sooner by the shutdowns' length".to_owned());
    }
    lines.join("\n")
}
