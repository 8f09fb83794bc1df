//! `anabranch multilang`: run KCL record processors until a stop signal.

use crate::args::LogArgs;
use crate::process::raise_open_file_limit;
use crate::profile::Profile;
use crate::rights::with_statement;
use crate::service::Service;
use crate::temporary::outlast;
use anabranch_multilang::{Config, Daemon};
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Clone, Args)]
pub struct MultilangArgs {
    /// Properties file in the format of KCL's MultiLangDaemon.
    #[arg(short, long, env = "ANABRANCH_PROPERTIES_FILE", value_name = "FILE")]
    properties_file: PathBuf,
    /// URL of a node, or several separated by commas [default: kinesisEndpoint in the properties file].
    #[arg(long, alias = "endpoint-url", env = "ANABRANCH_ENDPOINT", value_name = "URL")]
    endpoint: Option<String>,
    /// Handling of the lines that the processors print in addition to protocol messages.
    #[arg(long, env = "ANABRANCH_PROCESSOR_OUTPUT", value_name = "MODE", value_enum, default_value_t = Output::Log)]
    processor_output: Output,
    #[command(flatten)]
    profile: Profile,
    #[command(flatten)]
    logs: LogArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Log each line with its shard.
    Log,
    /// Copy each line unchanged to stdout or stderr.
    Raw,
}

/// # Errors
/// The properties file is invalid, the daemon or a processor failed, or a second signal interrupted the shutdown.
pub(crate) fn run(args: MultilangArgs) -> anyhow::Result<()> {
    let site = args.profile.site()?;
    let endpoint = site.endpoint_unless(args.endpoint.as_deref())?;
    let mut config = Config::load(&args.properties_file, endpoint.as_deref())?;
    let client = config.client_mut();
    client.credentials = args.profile.credentials()?;
    site.apply(client);
    if endpoint.is_none()
        && let Some(warning) = crate::args::warning_of_other_cluster(&site, &client.endpoints)
    {
        crate::output::note(&format!("WARNING: {warning}"));
    }

    if args.processor_output == Output::Raw {
        config.pass_output_through();
    }
    let telemetry = args.logs.start()?;
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }
    raise_open_file_limit();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result =
        runtime.block_on(Service::run("multilang", None, telemetry.metrics(), |service| work(config, service)));
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn work(config: Config, service: Service) -> anyhow::Result<()> {
    let joined = outlast(&service.stop, || Daemon::join(config.clone())).await;
    let Some(daemon) = joined.map_err(|error| with_statement(error, config.group()))? else { return Ok(()) };
    service.report_ready();
    Ok(daemon.run(Box::pin(service.stop.cancelled())).await?)
}
