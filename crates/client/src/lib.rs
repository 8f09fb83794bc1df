//! An async producer and consumer library for the gRPC API.
