//! Turns the syncs of an ephemeral node off. They take most of its start, and only a power loss would need them.

/// Makes every sync of this process and its children succeed at once. Their writes still survive `kill -9`.
///
/// RocksDB has no setting for this, so a seccomp filter does it. Where that is unavailable, the syncs stay.
#[cfg(target_os = "linux")]
pub fn skip() {
    use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, apply_filter_all_threads};

    let apply = || -> Result<(), seccompiler::Error> {
        let calls = [libc::SYS_fsync, libc::SYS_fdatasync, libc::SYS_sync_file_range].map(|call| (call, Vec::new()));
        let architecture = std::env::consts::ARCH.try_into()?;
        let filter = SeccompFilter::new(calls.into(), SeccompAction::Allow, SeccompAction::Errno(0), architecture)?;
        apply_filter_all_threads(&BpfProgram::try_from(filter)?)
    };
    let _is_only_slower = apply();
}

/// The syncs stay.
#[cfg(not(target_os = "linux"))]
pub fn skip() {}
