//! The generated messages and services of `proto/`. Only [`timeout`], [`Inbox`] and the codec are written by hand.
//!
//! This crate does not validate messages. Each user does so when it converts them to its own types. To learn the APIs,
//! read the `.proto` files.

mod codec;
mod inbox;
pub mod packed_batch;
pub mod timeout;

pub use inbox::Inbox;

/// The peer protocol: `proto/anabranch/peer/v1/peer.proto`.
pub mod peer {
    #[allow(
        clippy::pedantic,
        clippy::doc_markdown,
        clippy::too_many_lines,
        reason = "generated; the proto file has the comments"
    )]
    pub mod v1 {
        tonic::include_proto!("anabranch.peer.v1");
    }
}

/// The public API: `proto/anabranch/v1`. Its types may gain fields, variants and methods in any release.
#[allow(
    clippy::pedantic,
    clippy::doc_markdown,
    clippy::too_many_lines,
    reason = "generated; the proto files have the comments"
)]
pub mod v1 {
    tonic::include_proto!("anabranch.v1");
}

/// The health protocol of gRPC: `proto/grpc/health/v1/health.proto`.
pub mod health {
    #[allow(
        clippy::pedantic,
        clippy::doc_markdown,
        clippy::too_many_lines,
        reason = "generated; the proto file has the comments"
    )]
    pub mod v1 {
        tonic::include_proto!("grpc.health.v1");
    }
}

/// The public API as an encoded `google.protobuf.FileDescriptorSet`, including comments.
pub const PUBLIC_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/public.bin"));
