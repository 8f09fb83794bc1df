//! One process of the handler. It has a port of its own, so its late response cannot reach another invocation.

use super::peer::Admission;
use super::runtime_api::{self, Call, Poll};
use super::{InvokeError, request_id};
use crate::event::Names;
use crate::metrics;
use anabranch_multilang::worker::{ProcessGroup, SHELL};
use bytes::Bytes;
use std::io;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::process::Child;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// How long a process may take to request an event.
const INIT_TIME: Duration = Duration::from_secs(60);
/// How long a process has to print its error after a failed initialization.
const EXIT_TIME: Duration = Duration::from_secs(1);

/// Dropping it kills the process and its children.
pub(super) struct Process {
    child: Child,
    group: ProcessGroup,
    calls: mpsc::Receiver<Call>,
    pub unused_poll: Option<Poll>,
    _server: AbortOnDropHandle<()>,
}

impl Process {
    pub async fn start(line: &str, names: &Names) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let admission = Admission::new(listener.local_addr()?);
        let group = ProcessGroup::new().map_err(|error| io::Error::other(format!("{SHELL}: {error}")))?;
        let defaults = [
            ("AWS_LAMBDA_FUNCTION_NAME", names.function.clone()),
            ("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST".to_owned()),
            ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "1024".to_owned()),
            ("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand".to_owned()),
            ("AWS_LAMBDA_LOG_GROUP_NAME", format!("/aws/lambda/{}", names.function)),
            ("AWS_LAMBDA_LOG_STREAM_NAME", request_id()),
            ("AWS_REGION", names.region.clone()),
            ("AWS_DEFAULT_REGION", names.region.clone()),
            ("LAMBDA_TASK_ROOT", std::env::current_dir()?.display().to_string()),
        ];
        let child = group
            .command(SHELL)
            .args(["-c", line])
            .envs(defaults.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()))
            .env("AWS_LAMBDA_RUNTIME_API", listener.local_addr()?.to_string())
            // With it, a runtime requests several events at once.
            .env_remove("AWS_LAMBDA_MAX_CONCURRENCY")
            .stdin(Stdio::null())
            .spawn()?;
        metrics::handler_starts().increment(1);
        tracing::info!(pid = child.id(), "started a handler");
        let (sender, calls) = mpsc::channel(1);
        let server = AbortOnDropHandle::new(tokio::spawn(runtime_api::serve(listener, admission, sender)));
        Ok(Process { child, group, calls, unused_poll: None, _server: server })
    }

    /// Waits until the process requests an event.
    pub async fn next_poll(&mut self) -> Result<Poll, String> {
        let deadline = Instant::now() + INIT_TIME;
        loop {
            if let Some(poll) = self.unused_poll.take().filter(|poll| !poll.is_closed()) {
                return Ok(poll);
            }
            let Ok(call) = timeout_at(deadline, self.next_call()).await else {
                return Err(format!(
                    "the process requested no event for {INIT_TIME:?}; --exec must start a Lambda runtime client"
                ));
            };
            match call? {
                Call::Next(poll) => self.unused_poll = Some(poll),
                Call::InitError(error) => {
                    drop(timeout(EXIT_TIME, self.child.wait()).await);
                    return Err(format!("its initialization failed: {error}"));
                }
                Call::Result { .. } => {}
            }
        }
    }

    /// Returns the handler's response or error. After the outer error, the process is unusable.
    pub async fn invoke(
        &mut self,
        poll: Poll,
        event: Bytes,
        names: &Names,
        limit: Duration,
    ) -> Result<Result<Bytes, String>, InvokeError> {
        let expected = request_id();
        let deadline = Instant::now() + limit;
        let invocation = runtime_api::invocation(&expected, &names.function_arn, limit, event);
        let invocation = invocation.map_err(|error| InvokeError::Unavailable(error.to_string()))?;
        poll.send(invocation).map_err(|_| InvokeError::Unavailable("the process closed its connection".to_owned()))?;
        loop {
            let call = timeout_at(deadline, self.next_call()).await.map_err(|_| InvokeError::TimedOut)?;
            match call.map_err(InvokeError::Failed)? {
                Call::Result { id, result } if id == expected => return Ok(result),
                Call::Result { .. } => tracing::warn!("ignored a handler's response with a wrong request ID"),
                Call::Next(poll) => self.unused_poll = Some(poll),
                Call::InitError(error) => return Err(InvokeError::Unavailable(error)),
            }
        }
    }

    async fn next_call(&mut self) -> Result<Call, String> {
        tokio::select! {
            biased;
            Some(call) = self.calls.recv() => Ok(call),
            status = self.child.wait() => Err(match status {
                Ok(status) => format!("the process ended ({status}); see its output"),
                Err(error) => error.to_string(),
            }),
        }
    }

    pub async fn kill(self) {
        self.group.kill().await;
    }
}
