//! Compiles the repository's `proto/` directory with protox, so that building does not need `protoc`.

use std::error::Error;
use std::path::{Path, PathBuf};
use tonic_prost_build::Builder;

/// A symbolic link, which `cargo package` replaces with the files.
const ROOT: &str = "proto";
const CODEC: &str = "crate::codec::ReservingCodec";
const PEER: &[&str] = &["anabranch/peer/v1/peer.proto"];
/// The public API. Its descriptors are embedded in the binary for gRPC reflection.
const PUBLIC: &[&str] = &[
    "anabranch/v1/common.proto",
    "anabranch/v1/streams.proto",
    "anabranch/v1/records.proto",
    "anabranch/v1/consumers.proto",
    "anabranch/v1/consumer_groups.proto",
    "anabranch/v1/queues.proto",
    "anabranch/v1/queue_records.proto",
    "anabranch/v1/channels.proto",
    "anabranch/v1/resources.proto",
    "anabranch/v1/account.proto",
    "grpc/health/v1/health.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={ROOT}");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    generator(&out).compile_fds(protox::compile(PEER, [ROOT])?)?;
    let mut compiler = protox::Compiler::new([ROOT])?;
    compiler.include_imports(true).include_source_info(true).open_files(PUBLIC)?;
    std::fs::write(out.join("public.bin"), compiler.encode_file_descriptor_set())?;
    Ok(generator(&out).compile_fds(compiler.file_descriptor_set())?)
}

/// Callers bring their own transport. `bytes` fields become zero-copy slices of the input.
fn generator(out: &Path) -> Builder {
    tonic_prost_build::configure().build_transport(false).bytes(".").codec_path(CODEC).out_dir(out)
}
