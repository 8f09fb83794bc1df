//! Compiles `src/rocks/ingest.cc` against the headers of the bundled RocksDB, and RocksDB itself if no one else does.
#![allow(clippy::print_stdout, reason = "Cargo reads a build script's output")]

mod units;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{env, fs};

const SOURCE: &str = "src/rocks/ingest.cc";
/// The value of `ROCKSDB_LIB_DIR` in `.cargo/config.toml`. Any other names a real library, and without one,
/// `librocksdb-sys` compiles its own.
const BUILT_HERE: &str = "unity-build";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={SOURCE}");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if !cfg!(feature = "rocksdb") {
        return Ok(());
    }

    let bundle = PathBuf::from(env::var("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?);
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        .flag("-fno-rtti")
        .define("NDEBUG", None)
        .include(bundle.join("rocksdb/include"))
        .file(SOURCE)
        .compile("ingest");

    // Clippy has its own run of this script, and links nothing.
    if cfg!(clippy) || env::var_os("ROCKSDB_LIB_DIR").is_none_or(|folder| folder != BUILT_HERE) {
        return Ok(());
    }

    // Cargo chooses another folder for another version of RocksDB, so an edit of `SOURCE` need not repeat this.
    let folder = PathBuf::from(env::var("OUT_DIR")?).join("rocksdb");
    if !folder.exists() {
        let work = folder.with_extension("work");
        compile_rocksdb(&bundle, &work)?;
        fs::rename(work, &folder)?;
    }
    println!("cargo::rustc-link-search=native={}", folder.display());
    // GNU's linker needs the codecs after the archive that calls them.
    for library in ["rocksdb", "lz4", "zstd"] {
        println!("cargo::rustc-link-lib={library}");
    }
    Ok(())
}

/// Writes `librocksdb.a` to `folder`.
fn compile_rocksdb(bundle: &Path, folder: &Path) -> Result<(), Box<dyn Error>> {
    let system_defines: &[&str] = match env::var("CARGO_CFG_TARGET_OS")?.as_str() {
        "linux" => &units::LINUX_DEFINES,
        "macos" => &["OS_MACOSX"],
        _ => {
            return Err("this build of RocksDB needs Linux or macOS: set ROCKSDB_LIB_DIR to the folder of yours".into());
        }
    };
    let mut build = cc::Build::new();
    build.cpp(true).opt_level(2).debug(false).warnings(false).cargo_metadata(false).out_dir(folder);
    build.flags(units::FLAGS).includes(units::INCLUDES.map(|include| bundle.join(include)));
    build.include(env::var("DEP_LZ4_INCLUDE")?).includes(env::var("DEP_ZSTD_INCLUDE")?.split(';'));
    for name in units::DEFINES.iter().chain(system_defines) {
        build.define(name, None);
    }

    fs::create_dir_all(folder)?;
    let mut files = Vec::new();
    for text in units::units(&fs::read_to_string(bundle.join(units::LISTING))?) {
        let file = folder.join(format!("unit-{}.cc", files.len()));
        fs::write(&file, text)?;
        files.push(file);
    }

    let objects = Mutex::new(Vec::new());
    units::compile_all(files.len(), env::var("NUM_JOBS")?.parse()?, |number| {
        let compiled = build.clone().file(&files[number]).try_compile_intermediates()?;
        objects.lock().expect("no thread panics").extend(compiled);
        Ok::<(), cc::Error>(())
    })?;

    let mut objects = objects.into_inner()?;
    objects.sort();
    build.objects(&objects).try_compile("rocksdb")?;
    Ok(objects.iter().try_for_each(fs::remove_file)?)
}
