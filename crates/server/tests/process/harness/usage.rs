//! Process statistics from /proc. Source: proc_pid_stat(5), proc_pid_status(5).

use std::fs;
use std::time::Duration;

pub fn resident_bytes(pid: i32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("the process lives");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("it has memory");
    let kibibytes: u64 = line.trim().trim_end_matches(" kB").parse().expect("VmRSS is a number of kB");
    kibibytes * 1024
}

/// The user and system CPU time of all threads.
pub fn cpu_time(pid: i32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process lives");
    time_of(&stat)
}

#[derive(Debug, Clone)]
pub struct ThreadTime {
    /// The thread ID.
    pub thread: String,
    /// Its name, cut to 15 bytes by the kernel.
    pub name: String,
    /// User and system CPU time.
    pub time: Duration,
}

pub fn cpu_time_by_thread(pid: i32) -> Vec<ThreadTime> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).expect("the process lives");
    let of_thread = |entry: fs::DirEntry| {
        // The thread may have exited since the listing.
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let name = stat.split_once('(')?.1.rsplit_once(')')?.0.to_owned();
        Some(ThreadTime { thread: entry.file_name().to_string_lossy().into_owned(), name, time: time_of(&stat) })
    };
    threads.filter_map(Result::ok).filter_map(of_thread).collect()
}

/// Sums fields 14 and 15. The name in field 2 may contain spaces and parentheses, so counting starts at the last `)`.
fn time_of(stat: &str) -> Duration {
    let (_, after_name) = stat.rsplit_once(')').expect("the name is in parentheses");
    let ticks = after_name.split_ascii_whitespace().skip(14 - 3).take(2);
    let ticks: u64 = ticks.map(|field| field.parse::<u64>().expect("ticks are a number")).sum();
    Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}
