//! The stop signals and the open file limit of a long-running command, such as a node or the agent.

use futures::future::OptionFuture;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fmt;
use std::io;
use std::time::{Duration, Instant};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// `timeout` signals its child and then its process group, so one request to stop can arrive twice.
const REPEAT_WINDOW: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// SIGTERM, usually from a process supervisor.
    Terminate,
    /// SIGINT, usually from Ctrl-C.
    Interrupt,
    /// SIGHUP, usually from a closed terminal.
    Hangup,
}

impl fmt::Display for StopSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StopSignal::Terminate => "SIGTERM",
            StopSignal::Interrupt => "SIGINT",
            StopSignal::Hangup => "SIGHUP",
        })
    }
}

/// Handles SIGTERM and SIGINT. Once it is installed, they no longer terminate the process.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Option<Signal>,
    last: LastSignal,
}

impl Signals {
    /// Installs the handlers. Call it inside the async runtime, before opening anything.
    pub fn install() -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Signals { terminate, interrupt, hangup: None, last: LastSignal::default() })
    }

    /// Like [`Signals::install`], and also handles SIGHUP unless it may be ignored, as under `nohup`.
    pub fn install_with_hangup() -> io::Result<Self> {
        // Only Linux shows the ignored signals without unsafe code. SIGHUP is the lowest bit. Source: proc(5).
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored =
            status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        let hangup = ignored.is_some_and(|mask| mask & 1 == 0).then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Signals { hangup, ..Signals::install()? })
    }

    /// Waits for the next signal that is not an immediate repeat of the last one. Cancel-safe.
    pub async fn next(&mut self) -> StopSignal {
        loop {
            let hangup = OptionFuture::from(self.hangup.as_mut().map(|hangup| hangup.recv()));
            let signal = tokio::select! {
                Some(_) = hangup => StopSignal::Hangup,
                _ = self.terminate.recv() => StopSignal::Terminate,
                _ = self.interrupt.recv() => StopSignal::Interrupt,
            };
            if self.last.accept(signal, Instant::now()) {
                return signal;
            }
        }
    }
}

#[derive(Debug, Default)]
struct LastSignal(Option<(StopSignal, Instant)>);

impl LastSignal {
    /// Whether `signal` is a new request to stop.
    fn accept(&mut self, signal: StopSignal, now: Instant) -> bool {
        let is_new = self.0.is_none_or(|(last, at)| last != signal || now.duration_since(at) >= REPEAT_WINDOW);
        if is_new {
            self.0 = Some((signal, now));
        }
        is_new
    }
}

/// Raises the soft limit to the hard limit. The usual default of 1,024 is too low for a node with many groups and
/// connections.
pub fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if limit.current == limit.maximum {
        return;
    }
    if let Err(error) = raise(limit, |raised| setrlimit(Resource::Nofile, raised)) {
        tracing::warn!(%error, "cannot raise the open file limit above {:?}", limit.current);
    }
}

/// macOS can reject its own hard limit, which is usually unlimited, as a soft limit.
fn raise(limit: Rlimit, mut set: impl FnMut(Rlimit) -> rustix::io::Result<()>) -> rustix::io::Result<()> {
    /// OPEN_MAX of macOS.
    const FALLBACK: u64 = 10_240;

    let raised = set(Rlimit { current: limit.maximum, ..limit });
    if raised.is_err() && limit.current.is_some_and(|current| current < FALLBACK) {
        return set(Rlimit { current: Some(FALLBACK), ..limit });
    }
    raised
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_immediate_repeat_of_a_signal_is_ignored() {
        let (mut last, start) = (LastSignal::default(), Instant::now());
        let mut accept = |signal, millis| last.accept(signal, start + Duration::from_millis(millis));
        assert_eq!([0, 1, 200, 300].map(|millis| accept(StopSignal::Terminate, millis)), [true, false, false, true]);
        assert!(accept(StopSignal::Interrupt, 300));
    }

    #[test]
    fn a_rejected_hard_limit_falls_back_to_a_finite_one_and_lowers_nothing() {
        for (before, after) in [(256, 10_240), (20_000, 20_000)] {
            let mut current = before;
            let result = raise(Rlimit { current: Some(before), maximum: None }, |limit| {
                current = limit.current.ok_or(rustix::io::Errno::INVAL)?;
                Ok(())
            });
            assert_eq!(current, after);
            assert_eq!(result.is_ok(), after > before);
        }
    }

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        raise_open_file_limit();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
    }
}
