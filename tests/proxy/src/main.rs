//! `anabranch-fault-proxy` reads one command per line from stdin and prints one response per line. It exits at EOF. See
//! [`anabranch_fault_proxy::command`] for the commands.

use anabranch_fault_proxy::Proxy;
use std::io::{self, BufRead, Write};

fn main() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let proxy = Proxy::default();
    let mut out = io::stdout().lock();
    for line in io::stdin().lock().lines() {
        let result = match line?.parse() {
            Ok(command) => runtime.block_on(proxy.execute(command)),
            Err(error) => Err(error.to_string()),
        };
        match result {
            Ok(summary) if summary.is_empty() => writeln!(out, "ok")?,
            Ok(summary) => writeln!(out, "ok {summary}")?,
            Err(reason) => writeln!(out, "error: {reason}")?,
        }
        out.flush()?;
    }
    Ok(())
}
