//! What nodes send each other.

mod calls;
mod responses;
mod world;

pub use calls::calls;
pub use responses::responses;
