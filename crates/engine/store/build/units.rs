//! RocksDB's unity build, in which one file includes many. `xtask` uses it too, for its shared library.
//!
//! The build script of `librocksdb-sys` compiles 340 files, and spends over half of that time on the headers that they
//! share.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// Larger units save little more time, and need more memory.
const FILES_PER_UNIT: usize = 30;
/// A compiler needs up to 2 GB.
const COMPILERS_MAX: usize = 4;

/// The sources of RocksDB, in the folder of `librocksdb-sys`.
pub const LISTING: &str = "rocksdb_lib_sources.txt";
/// Relative to that folder.
pub const INCLUDES: [&str; 3] = ["rocksdb/include", "rocksdb", "rocksdb/third-party/gtest-1.8.1/fused-src"];
pub const FLAGS: [&str; 4] = ["-std=c++20", "-w", "-include", "cstdint"];
/// What that build script defines on every POSIX system, with the crate's features that we enable.
pub const DEFINES: [&str; 7] = [
    "NDEBUG",
    "LZ4",
    "ZSTD",
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
];
pub const LINUX_DEFINES: [&str; 5] = [
    "OS_LINUX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
    "ROCKSDB_RANGESYNC_PRESENT",
];

/// The text of each unit, for the contents of [`LISTING`].
pub fn units(listing: &str) -> Vec<String> {
    // The crate has its own copy of that generated file.
    let source = |file| if file == "util/build_version.cc" { "../build_version.cc" } else { file };
    let sources: Vec<&str> = listing.split_whitespace().map(source).collect();
    sources.chunks(FILES_PER_UNIT).map(including).collect()
}

pub fn including(files: &[&str]) -> String {
    files.iter().map(|file| format!("#include \"{file}\"\n")).collect()
}

/// Calls `compile` with each number below `count`, on up to `jobs` threads. It starts no unit after a failure.
pub fn compile_all<E: Send>(
    count: usize,
    jobs: usize,
    compile: impl Fn(usize) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let next = AtomicUsize::new(0);
    let compile_next_units = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                return Ok(());
            }
            compile(number).inspect_err(|_| next.store(count, Ordering::Relaxed))?;
        }
    };

    thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs.clamp(1, COMPILERS_MAX)).map(|_| scope.spawn(compile_next_units)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("compiling does not panic"))
    })
}
