//! Lists the files of `web/` for `include_bytes!`.
#![allow(clippy::print_stdout, reason = "a build script instructs Cargo on stdout")]

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut names = Vec::new();
    let mut folders = vec![PathBuf::from("web")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            match path.strip_prefix("web") {
                Ok(name) if path.is_file() => names.push(name.display().to_string()),
                _ => folders.push(path),
            }
        }
    }
    names.sort();
    let row = |name| format!(r#"({name:?}, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/web/", {name:?}))),"#);
    let rows: String = names.iter().map(row).collect();
    let out = env::var_os("OUT_DIR").expect("Cargo sets it");
    fs::write(Path::new(&out).join("files.rs"), format!("&[{rows}]"))
}
