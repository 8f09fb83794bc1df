//! A late-bound handle to the implementation behind an API.

use anabranch_service::{ApiError, ErrorCode};
use std::sync::{Arc, OnceLock};

/// The implementation behind an API, set once the node has started. Clones share it.
///
/// The server listens before the rest of the node exists, so that it can answer health probes.
pub struct Backend<T: ?Sized>(Arc<OnceLock<Result<Arc<T>, &'static str>>>);

impl<T: ?Sized> Backend<T> {
    /// Creates a handle that is not set yet.
    pub fn starting() -> Self {
        Backend(Arc::default())
    }

    /// Creates a handle that is already set.
    pub fn ready(implementation: Arc<T>) -> Self {
        Backend(Arc::new(OnceLock::from(Ok(implementation))))
    }

    /// Sets the implementation. Only the first call has an effect.
    pub fn set(&self, implementation: Arc<T>) {
        let _is_first = self.0.set(Ok(implementation));
    }

    /// Rejects all requests with `message`, unless the implementation is set.
    pub fn disable(&self, message: &'static str) {
        let _is_first = self.0.set(Err(message));
    }

    /// Whether the handle is set or disabled.
    pub fn is_ready(&self) -> bool {
        self.0.get().is_some()
    }

    /// Returns the implementation.
    ///
    /// # Errors
    /// ServiceUnavailable until it is set.
    pub fn get(&self) -> Result<&Arc<T>, ApiError> {
        let set = self.0.get().ok_or_else(starting)?;
        set.as_ref().map_err(|message| ApiError::new(ErrorCode::ServiceUnavailable, *message))
    }
}

impl<T: ?Sized> Default for Backend<T> {
    fn default() -> Self {
        Backend::starting()
    }
}

impl<T: ?Sized> Clone for Backend<T> {
    fn clone(&self) -> Self {
        Backend(Arc::clone(&self.0))
    }
}

pub(crate) fn starting() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "The node is starting; retry.")
}

pub(crate) fn draining() -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, "The node is draining; retry.")
}
