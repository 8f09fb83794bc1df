//! `anabranch agent`: ship files to streams until a stop signal.

use crate::args::{LogArgs, warning_of_other_cluster};
use crate::process::raise_open_file_limit;
use crate::profile::Profile;
use crate::service::Service;
use anabranch_agent::{Agent, Config, Overrides};
use clap::Args;
use clap::builder::BoolishValueParser;
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The threads that read and convert files, sync checkpoints and resolve host names.
const BLOCKING_THREADS_MAX: usize = 8;

#[derive(Debug, Clone, Args)]
pub struct AgentArgs {
    /// Configuration file in the format of the Kinesis Agent's agent.json.
    #[arg(long, env = "ANABRANCH_CONFIG", value_name = "FILE")]
    config: PathBuf,
    /// URL of a node, or several separated by commas [default: kinesis.endpoint in the configuration].
    #[arg(long, alias = "endpoint-url", env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    endpoint: Option<String>,
    /// File that stores the read positions [default: checkpointFile in the configuration, or else
    /// /var/lib/anabranch-agent/checkpoints.json].
    #[arg(long, env = "ANABRANCH_CHECKPOINT_FILE", value_name = "FILE")]
    checkpoint_file: Option<PathBuf>,
    /// Serve Prometheus metrics at this address, without authentication. Port 0 picks a free port.
    #[arg(long, env = "ANABRANCH_METRICS_LISTEN", value_name = "ADDRESS")]
    metrics_listen: Option<SocketAddr>,
    /// Validate the configuration, print its flows and its ignored options, and exit.
    #[arg(long, env = "ANABRANCH_CHECK", value_parser = BoolishValueParser::new())]
    check: bool,
    #[command(flatten)]
    profile: Profile,
    #[command(flatten)]
    logs: LogArgs,
}

/// Runs the agent, or only checks its configuration.
///
/// # Errors
/// The configuration is invalid, the agent failed, or a second signal interrupted its shutdown.
pub(crate) fn run(args: AgentArgs) -> anyhow::Result<()> {
    let site = args.profile.site()?;
    let overrides = Overrides {
        endpoint: site.endpoint_unless(args.endpoint.as_deref())?.or(args.endpoint),
        checkpoint_file: args.checkpoint_file,
        credentials: args.profile.followed_key()?,
        role: args.profile.role(),
        region: site.region.clone(),
        ca_file: site.ca_file(),
    };
    let config = Config::load(&args.config, &overrides)?;
    let mut warnings = config.warnings().to_vec();
    if overrides.endpoint.is_none() {
        warnings.extend(warning_of_other_cluster(&site, config.endpoints()));
    }
    if args.check {
        let warnings: String = warnings.iter().map(|warning| format!("warning: {warning}\n")).collect();
        return Ok(write!(std::io::stdout(), "{}{warnings}", config.summary())?);
    }
    let telemetry = args.logs.start()?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    raise_open_file_limit();
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX).build()?;
    let result = runtime
        .block_on(Service::run("agent", args.metrics_listen, telemetry.metrics(), |service| ship(config, service)));
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn ship(config: Config, service: Service) -> anyhow::Result<()> {
    let agent = Agent::open(config).await?;
    service.report_ready();
    Ok(agent.run(Box::pin(service.stop.cancelled())).await?)
}
