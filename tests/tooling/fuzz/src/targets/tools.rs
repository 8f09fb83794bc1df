//! The inputs of the test tools: histories and proxy commands.

use anabranch_checker::{Checker, Event, FINDINGS_MAX};
use anabranch_fault_proxy::command::Command;

/// Any history is checked or rejected, and its events round-trip.
pub fn histories(bytes: &[u8]) {
    for line in bytes.split(|byte| *byte == b'\n') {
        let Ok(event) = serde_json::from_slice::<Event>(line) else { continue };
        let written = serde_json::to_string(&event).expect("an event is JSON");
        assert_eq!(serde_json::from_str::<Event>(&written).expect("what was written"), event);
    }
    if let Ok(report) = Checker::check(bytes) {
        let reported = report.findings.violations.len();
        assert_eq!(reported as u64, report.findings.count.min(FINDINGS_MAX as u64));
    }
}

/// Any line parses or is rejected. A parsed delay never overflows an `Instant`.
pub fn commands(bytes: &[u8]) {
    let Ok(line) = std::str::from_utf8(bytes) else { return };
    match line.parse::<Command>() {
        Ok(Command::Set(_, pace)) => {
            let arrival =
                tokio::time::Instant::now().checked_add(pace.delay).and_then(|at| at.checked_add(pace.jitter));
            assert!(arrival.is_some(), "no time is as late as {pace:?}");
        }
        Ok(Command::Listen { node, .. }) => assert!(!node.is_empty(), "{line:?}"),
        Ok(_) => {}
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}
