//! Records how the nodes' counters and histograms grew during a load, so that a stall can be attributed.

use anyhow::Context;
use std::collections::BTreeMap;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

/// One node's values, by metric name with labels.
pub type Series = BTreeMap<String, f64>;

/// The body of a node's endpoint.
pub fn get(node: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(node).with_context(|| format!("connect to {node}"))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {node}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let response = std::io::read_to_string(stream).with_context(|| format!("read {path}"))?;
    Ok(response.split_once("\r\n\r\n").context("the response has no body")?.1.to_owned())
}

/// The counters and histograms of each node.
pub fn scrape(nodes: &[SocketAddr]) -> anyhow::Result<Vec<Series>> {
    nodes.iter().map(|node| get(*node, "/metrics").map(|text| parse(&text))).collect()
}

fn parse(text: &str) -> Series {
    let grows = |series: &str| {
        let name = series.split('{').next().unwrap_or_default();
        name.starts_with("anabranch_") && ["_total", "_bucket", "_sum", "_count"].iter().any(|end| name.ends_with(end))
    };
    let pairs = text.lines().filter_map(|line| line.rsplit_once(' ')).filter(|(series, _)| grows(series));
    pairs.filter_map(|(series, value)| Some((series.to_owned(), value.parse::<f64>().ok()?))).collect()
}

/// The series that grew on each node, and by how much.
pub fn increases(before: &[Series], mut after: Vec<Series>) -> Vec<Series> {
    for (after, before) in after.iter_mut().zip(before) {
        after.retain(|series, value| {
            *value -= before.get(series).copied().unwrap_or(0.0);
            *value > 0.0
        });
    }
    after
}

/// For each histogram of seconds, the upper bound of the highest bucket that got a sample on any node.
pub fn slowest(increases: &[Series]) -> String {
    let mut slowest: BTreeMap<&str, f64> = BTreeMap::new();
    for node in increases {
        // Buckets are cumulative, so the first one with all samples holds the slowest.
        let mut bounds: BTreeMap<(&str, &str), f64> = BTreeMap::new();
        for (series, count) in node {
            let Some((head, bound)) = series.rsplit_once("le=\"") else { continue };
            let Some((name, labels)) = head.split_once("_seconds_bucket") else { continue };
            let Ok(bound) = bound.trim_end_matches(['"', '}']).parse::<f64>() else { continue };
            if node.get(&format!("{head}le=\"+Inf\"}}")) == Some(count) {
                bounds.entry((name, labels)).and_modify(|first| *first = first.min(bound)).or_insert(bound);
            }
        }
        for ((name, _), bound) in bounds {
            slowest.entry(name).and_modify(|max| *max = max.max(bound)).or_insert(bound);
        }
    }
    let each = slowest.iter().map(|(name, bound)| format!("{} {bound} s", name.trim_start_matches("anabranch_")));
    each.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_samples_of_the_load_decide_the_slowest_bucket() {
        let page = |counts: [u32; 4]| {
            let bucket =
                |(bound, count): (&str, u32)| format!("anabranch_sync_seconds_bucket{{le=\"{bound}\"}} {count}\n");
            let buckets: String = ["0.001", "0.05", "10", "+Inf"].into_iter().zip(counts).map(bucket).collect();
            parse(&format!("# HELP anabranch_x_total 1\nanabranch_open 3\nanabranch_errors_total 2\n{buckets}"))
        };
        let increases = increases(&[page([5, 5, 6, 6])], vec![page([8, 9, 10, 10])]);
        assert_eq!(increases[0].len(), 4, "{increases:?}");
        assert_eq!(slowest(&increases), "sync 0.05 s");
    }
}
