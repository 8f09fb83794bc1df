//! Compiles `src/rocks/ingest.cc` against the headers of the bundled RocksDB.

use std::path::PathBuf;

const SOURCE: &str = "src/rocks/ingest.cc";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    if !cfg!(feature = "rocksdb") {
        return;
    }

    let bundled = std::env::var_os("DEP_ROCKSDB_CARGO_MANIFEST_DIR").expect("librocksdb-sys exports its directory");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .flag("-fno-rtti")
        .define("NDEBUG", None)
        .include(PathBuf::from(bundled).join("rocksdb/include"))
        .file(SOURCE)
        .compile("ingest");
}
