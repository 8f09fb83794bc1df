//! RocksDB as a shared library, for all builds except releases. It is prebuilt, or else compiled once.

#[path = "../../../engine/store/build/units.rs"]
mod units;

use crate::conda;
use crate::workspace::{self, Workspace};
use anyhow::Context;
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::thread;

/// The version that `librocksdb-sys` bundles. The bindings come from the bundled headers, so the two must match.
const VERSION: &str = "11.8.1";
const LIBRARY: &str = "librocksdb.so";
/// Part of the compiled library's path, so that one with other codecs is not reused.
const CODECS: &str = "lz4-zstd";
/// The parts of Zstandard that RocksDB calls.
const ZSTD_FOLDERS: [&str; 4] = ["common", "compress", "decompress", "dictBuilder"];
const CODE_FLAGS: [&str; 4] = ["-O2", "-fPIC", "-fno-semantic-interposition", "-fvisibility-inlines-hidden"];

/// The directory of the library. With `None`, Cargo compiles its own.
pub fn library(workspace: &Workspace) -> Option<PathBuf> {
    static DIRECTORY: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || {
        if !cfg!(all(target_os = "linux", target_pointer_width = "64")) {
            return None;
        }
        // Keep the library that is there, because a switch rebuilds every crate.
        let folder = workspace.target().join("tools").join(format!("rocksdb-{VERSION}-{CODECS}"));
        if folder.join(LIBRARY).is_file() {
            return Some(folder);
        }
        if let Some(prefix) = conda::install(workspace, "rocksdb", VERSION, &format!("lib/{LIBRARY}")) {
            return Some(prefix.join("lib"));
        }
        compiled(workspace, folder).inspect_err(|error| eprintln!("   {error:#}; Cargo compiles RocksDB instead")).ok()
    };
    DIRECTORY.get_or_init(find).clone()
}

fn compiled(workspace: &Workspace, folder: PathBuf) -> anyhow::Result<PathBuf> {
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    // Several checkouts can share the target directory.
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    if folder.join(LIBRARY).is_file() {
        return Ok(folder);
    }

    eprintln!("   compiling RocksDB, once. With `micromamba` on the PATH, a prebuilt one is used instead");
    let work = folder.join("work");
    fs::create_dir_all(&work)?;
    let units = write_units(workspace, &work)?;
    compile(workspace, &work, &units)?;

    let mut linker = workspace.command("c++");
    linker.current_dir(&work).args(["-shared", "-pthread", "-Wl,--no-undefined,-Bsymbolic-functions", "-o", LIBRARY]);
    workspace::run(linker.args(units.iter().map(|unit| unit.with_extension("o"))).arg("-ldl"))?;
    fs::rename(work.join(LIBRARY), folder.join(LIBRARY))?;
    fs::remove_dir_all(&work)?;
    Ok(folder)
}

/// Writes the files that include the sources, and returns their names.
fn write_units(workspace: &Workspace, work: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let [bundle, lz4, zstd] = package_folders(workspace, ["librocksdb-sys", "lz4-sys", "zstd-sys"])?;
    for (link, folder) in [("bundle", &bundle), ("lz4", &lz4.join("liblz4/lib")), ("zstd", &zstd.join("zstd/lib"))] {
        if !work.join(link).is_symlink() {
            std::os::unix::fs::symlink(folder, work.join(link))?;
        }
    }

    let listing = fs::read_to_string(bundle.join(units::LISTING)).context("read RocksDB's file list")?;
    let rocksdb_units = units::units(&listing).into_iter().map(|text| ("cc", text));
    // Zstandard's files reuse private names, so each is a unit.
    let zstd_sources = zstd_sources(work).context("list Zstandard's files")?;
    let zstd_units = zstd_sources.iter().map(|file| ("c", units::including(&[file])));
    let lz4_unit = ("c", units::including(&["lz4.c", "lz4hc.c"]));

    let mut names = Vec::new();
    for (number, (language, text)) in rocksdb_units.chain(zstd_units).chain([lz4_unit]).enumerate() {
        let name = PathBuf::from(format!("unit-{number}.{language}"));
        fs::write(work.join(&name), text)?;
        names.push(name);
    }
    Ok(names)
}

fn zstd_sources(work: &Path) -> std::io::Result<Vec<String>> {
    let mut sources = Vec::new();
    for folder in ZSTD_FOLDERS {
        for entry in work.join("zstd").join(folder).read_dir()? {
            sources.push(format!("zstd/{folder}/{}", entry?.file_name().display()));
        }
    }
    sources.retain(|file| file.ends_with(".c"));
    sources.sort();
    Ok(sources)
}

fn package_folders<const N: usize>(workspace: &Workspace, names: [&str; N]) -> anyhow::Result<[PathBuf; N]> {
    let mut cargo = workspace.cargo();
    cargo.args(["metadata", "--locked", "--format-version", "1", "--filter-platform", "host-tuple"]);
    let metadata: Value = serde_json::from_str(&workspace::stdout_of(&mut cargo)?)?;
    let packages = metadata["packages"].as_array().context("Cargo lists no packages")?;
    let folder = |name| {
        let package = packages.iter().find(|package| package["name"] == name)?;
        Some(Path::new(package["manifest_path"].as_str()?).parent()?.to_owned())
    };
    let folders: Vec<PathBuf> = names.into_iter().filter_map(folder).collect();
    folders.try_into().ok().with_context(|| format!("Cargo does not list all of {names:?}"))
}

fn compile(workspace: &Workspace, work: &Path, files: &[PathBuf]) -> anyhow::Result<()> {
    let jobs = thread::available_parallelism().map_or(1, usize::from);
    units::compile_all(files.len(), jobs, |number| {
        eprintln!("   compiling RocksDB: part {} of {}", number + 1, files.len());
        workspace::run(compiler(workspace, &files[number]).current_dir(work))
    })
}

fn compiler(workspace: &Workspace, unit: &Path) -> Command {
    let is_c = unit.extension().is_some_and(|extension| extension == "c");
    let mut compiler = workspace.command(if is_c { "cc" } else { "c++" });
    if is_c {
        compiler.args(["-O3", "-w", "-fPIC", "-fno-semantic-interposition", "-DZSTD_DISABLE_ASM"]);
    } else {
        compiler.args(CODE_FLAGS).args(units::FLAGS);
        compiler.args(units::DEFINES.iter().chain(&units::LINUX_DEFINES).map(|name| format!("-D{name}")));
    }
    compiler.args(units::INCLUDES.map(|folder| format!("-Ibundle/{folder}")));
    compiler.args(["-Ilz4", "-Izstd", "-c"]).arg(unit);
    compiler
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_library_has_the_codecs_of_the_bundled_one() {
        let manifest = include_str!("../../../../Cargo.toml");
        let dependency = manifest.lines().find(|line| line.starts_with("rocksdb = ")).unwrap();
        for codec in ["bzip2", "lz4", "snappy", "zlib", "zstd"] {
            let is_defined = super::units::DEFINES.contains(&codec.to_uppercase().as_str());
            assert_eq!([is_defined, super::CODECS.contains(codec)], [dependency.contains(codec); 2], "{codec}");
        }
    }

    #[test]
    fn the_version_is_the_bundled_one() {
        let lock = include_str!("../../../../Cargo.lock");
        let version = lock.lines().skip_while(|line| *line != r#"name = "librocksdb-sys""#).nth(1).unwrap();
        assert!(version.ends_with(&format!("+{}\"", super::VERSION)), "{version}");
    }
}
