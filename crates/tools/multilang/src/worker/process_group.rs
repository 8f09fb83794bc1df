//! A process group that ends with the worker.

use std::io;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::timeout;

pub const SHELL: &str = "/bin/sh";
/// Leads the process group, and kills it when the worker's end of its stdin closes. The kernel closes it even after
/// SIGKILL. A parent-death signal would miss the children of wrappers such as `npm start`.
const WATCHDOG: &str = "trap '' HUP INT TERM; read -r line; kill -s KILL 0";
const KILL_TIME: Duration = Duration::from_secs(1);

/// Dropping it kills its processes and their children.
#[derive(Debug)]
pub struct ProcessGroup {
    watchdog: Child,
}

impl ProcessGroup {
    /// # Errors
    /// If [`SHELL`] cannot be started.
    pub fn new() -> io::Result<Self> {
        let watchdog = Command::new(SHELL)
            .args(["-c", WATCHDOG])
            .env_clear()
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(ProcessGroup { watchdog })
    }

    /// A command whose process joins the group.
    pub fn command(&self, program: &str) -> Command {
        let id = self.watchdog.id().and_then(|id| i32::try_from(id).ok()).expect("only `kill` reaps the watchdog");
        let mut command = Command::new(program);
        command.process_group(id).kill_on_drop(true);
        command
    }

    /// Like dropping the group, but waits until the signal is sent.
    pub async fn kill(mut self) {
        // Waiting closes the watchdog's stdin.
        drop(timeout(KILL_TIME, self.watchdog.wait()).await);
    }
}
