//! Makes this process exit when its parent does, even if the parent is killed.
//!
//! The parent holds our standard input open. Linux's signal for the death of a parent would not do: it follows the
//! thread that started the child.

use rustix::process::{Signal, getpid, kill_process};
use std::io;

/// The variable that a parent sets for a child that should exit with it: `dev --nodes`, or the pytest plugin.
pub const PARENT_VARIABLE: &str = "ANABRANCH_PARENT";

/// If [`PARENT_VARIABLE`] is set, this process ends with its standard input. An ephemeral one stops in order, so that it
/// deletes its data. Any other is killed, which loses no data (I1).
///
/// # Errors
/// The thread cannot start.
pub fn end_with_parent(is_ephemeral: bool) -> io::Result<()> {
    if std::env::var_os(PARENT_VARIABLE).is_none() {
        return Ok(());
    }
    let signal = if is_ephemeral { Signal::TERM } else { Signal::KILL };
    std::thread::Builder::new().name("parent".to_owned()).spawn(move || {
        // The parent never writes, so the end or an error means that it has exited.
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        // A process can always signal itself.
        let _sent = kill_process(getpid(), signal);
    })?;
    Ok(())
}
