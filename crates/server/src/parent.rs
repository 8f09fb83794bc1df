//! Makes this process exit when its parent does, even if the parent is killed.
//!
//! This applies only to the children of `anabranch dev --nodes`, which set [`PARENT_VARIABLE`].

use rustix::process::{Pid, Signal, getpid, getppid, kill_process};
use std::io::{self, Read};

/// The variable in which a parent passes its pid to a child that should exit with it.
pub const PARENT_VARIABLE: &str = "ANABRANCH_PARENT";

/// If [`PARENT_VARIABLE`] is set, arranges for SIGKILL when the parent exits. That loses no data (I1).
///
/// Linux sends the signal itself. As a portable fallback, a thread waits for EOF on stdin, which the parent holds open.
///
/// Call this before opening anything.
///
/// # Errors
/// The variable is not a pid, or a system call failed.
pub fn end_with_parent() -> io::Result<()> {
    let Some(text) = std::env::var_os(PARENT_VARIABLE) else { return Ok(()) };
    let parent = text.to_str().and_then(|text| text.parse().ok()).and_then(Pid::from_raw);
    let parent = parent.ok_or_else(|| io::Error::other(format!("{PARENT_VARIABLE} is not a valid pid")))?;
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    // The parent may have exited before the death signal was set.
    if getppid() != Some(parent) {
        end_now();
    }
    std::thread::Builder::new().name("parent".to_owned()).spawn(|| {
        let mut bytes = [0; 64];
        // The parent never writes, so EOF or an error means that it has exited.
        while matches!(io::stdin().read(&mut bytes), Ok(1..)) {}
        end_now();
    })?;
    Ok(())
}

fn end_now() {
    // A process can always signal itself. The abort is a safeguard.
    let _killed = kill_process(getpid(), Signal::KILL);
    std::process::abort();
}
