//! Slow links between our nodes, through the fault proxy of `tests/proxy`.

use anyhow::{Context, bail};
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The default is plain loopback.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Links {
    pub round_trip_ms: Option<NonZeroU32>,
    /// For each pair of nodes, in each direction.
    pub megabits: Option<NonZeroU32>,
}

/// Dropping it ends the process.
pub struct Proxy(Child);

impl Links {
    pub fn are_shaped(self) -> bool {
        self != Links::default()
    }

    /// A list item for the head of the results. It is empty on plain loopback.
    pub fn describe(self) -> String {
        let delay = self.round_trip_ms.map(|ms| format!("a round trip of {ms} ms"));
        let rate = self.megabits.map(|megabits| format!("{megabits} Mbit/s"));
        let parts: Vec<String> = delay.into_iter().chain(rate).collect();
        if parts.is_empty() { String::new() } else { format!("- Links between nodes: {}\n", parts.join(", ")) }
    }

    fn settings(self) -> String {
        let delay = self.round_trip_ms.map(|ms| format!(" delay={}", ms.get().div_ceil(2)));
        let rate = self.megabits.map(|megabits| format!(" rate={}", u64::from(megabits.get()) * 125_000));
        delay.into_iter().chain(rate).collect()
    }
}

impl Proxy {
    /// Also returns the address that each of `peers` must advertise.
    pub fn start(program: &Path, links: Links, peers: &[SocketAddr]) -> anyhow::Result<(Proxy, Vec<SocketAddr>)> {
        let process = Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut proxy = Proxy(process.with_context(|| format!("start {}", program.display()))?);
        let mut advertised = Vec::new();
        for (index, peer) in peers.iter().enumerate() {
            advertised.push(proxy.tell(&format!("listen node-{index} {peer}"))?.parse()?);
        }
        proxy.tell(&format!("set * *{}", links.settings()))?;
        Ok((proxy, advertised))
    }

    fn tell(&mut self, command: &str) -> anyhow::Result<String> {
        let (stdin, stdout) = self.0.stdin.as_mut().zip(self.0.stdout.as_mut()).context("the proxy has no pipes")?;
        writeln!(stdin, "{command}").context("the proxy has exited")?;
        let mut response = String::new();
        BufReader::new(stdout).read_line(&mut response)?;
        let Some(result) = response.strip_prefix("ok") else { bail!("the proxy rejected `{command}`: {response}") };
        Ok(result.trim().to_owned())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_gets_half_the_round_trip_and_a_rate_in_bytes() {
        let links = Links { round_trip_ms: NonZeroU32::new(50), megabits: NonZeroU32::new(100) };
        assert_eq!(links.settings(), " delay=25 rate=12500000");
    }
}
