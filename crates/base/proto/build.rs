//! Compiles the repository's `proto/` directory with protox, so that building does not need `protoc`.

use std::error::Error;
use std::path::PathBuf;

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
    // Callers bring their own transport. `bytes` fields become zero-copy slices of the input.
    let generator = || tonic_prost_build::configure().build_transport(false).bytes(".").codec_path(CODEC);
    generator().compile_fds(protox::compile(PEER, [ROOT])?)?;
    let mut compiler = protox::Compiler::new([ROOT])?;
    compiler.include_imports(true).include_source_info(true).open_files(PUBLIC)?;
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    std::fs::write(out.join("public.bin"), compiler.encode_file_descriptor_set())?;
    generator().compile_fds(compiler.file_descriptor_set())?;
    let path = out.join("anabranch.v1.rs");
    let code = std::fs::read_to_string(&path)?;
    std::fs::write(&path, with_default_body(code, "reset_kcl_application")?)?;
    Ok(())
}

/// Gives a method of a server trait a default body. The client exports these traits, so a new required method would
/// break released programs. tonic's own default stubs would remove the associated types of streaming methods.
fn with_default_body(mut code: String, method: &str) -> Result<String, String> {
    let missing = || format!("no server trait declares {method}");
    // Unlike the client's method of this name, the trait's has no `pub`.
    let start = code.find(&format!("  async fn {method}(")).ok_or_else(missing)?;
    let end = start + code[start..].find(';').ok_or_else(missing)?;
    code.replace_range(end..=end, r#" { Err(tonic::Status::unimplemented("this server lacks the method")) }"#);
    Ok(code)
}
