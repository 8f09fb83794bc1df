//! The frame of a command that runs until a stop signal: its ready line, its metrics endpoint and its signals.

use crate::process::Signals;
use anabranch_agent::serve_metrics;
use anabranch_telemetry::Metrics;
use anyhow::Context;
use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

const FOLD_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Service {
    ready_line: String,
    /// The first signal cancels it.
    pub stop: CancellationToken,
}

impl Service {
    /// Runs `work` to its end, or until a second signal.
    pub async fn run<F: Future<Output = anyhow::Result<()>>>(
        name: &str,
        metrics_listen: Option<SocketAddr>,
        metrics: Metrics,
        work: impl FnOnce(Service) -> F,
    ) -> anyhow::Result<()> {
        let mut signals = Signals::install()?;
        let stop = CancellationToken::new();
        let mut ready_line = format!("anabranch {name} ready");
        let mut listener = None;
        if let Some(address) = metrics_listen {
            let bound = TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
            ready_line += &format!(" metrics=http://{}/metrics", bound.local_addr()?);
            listener = Some(bound);
        }
        let serving = async {
            serve_metrics(listener?, || metrics.render()).await;
            Some(())
        };
        let second_signal = async {
            let signal = signals.next().await;
            tracing::info!(%signal, "stopping");
            stop.cancel();
            signals.next().await
        };
        let running = work(Service { ready_line, stop: stop.clone() });
        tokio::pin!(running, second_signal);
        let mut serving = std::pin::pin!(futures::FutureExt::fuse(serving));
        loop {
            tokio::select! {
                result = &mut running => return result,
                Some(()) = &mut serving => anyhow::bail!("the metrics endpoint stopped"),
                signal = &mut second_signal => {
                    anyhow::bail!("stopped by a second {signal} before the checkpoints were saved")
                }
                () = tokio::time::sleep(FOLD_INTERVAL) => metrics.fold(),
            }
        }
    }

    pub fn report_ready(&self) {
        // A closed stdout must not stop the command.
        let _ = writeln!(std::io::stdout(), "{}", self.ready_line);
    }
}
