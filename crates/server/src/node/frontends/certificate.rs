//! Reloads the configured TLS certificate while the node runs. The client CA is not reloaded.

use crate::config::TlsFiles;
use crate::file_watch::{self, ChangeDetector};
use crate::node::certificate_expiry;
use anabranch_http::{TlsError, TlsIdentity};
use anabranch_runtime::Env;

/// The certificate files and the identity that the TLS port presents.
pub(super) struct Certificate {
    files: TlsFiles,
    identity: TlsIdentity,
    seen: ChangeDetector<[Option<Vec<u8>>; 2]>,
}

impl Certificate {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] if they are invalid. At startup there is no earlier certificate to fall back on.
    pub fn open(files: &TlsFiles) -> Result<Self, TlsError> {
        let mut seen = ChangeDetector::default();
        // Take the baseline before loading, so that the next poll detects any change in between.
        seen.is_new(contents(files));
        let identity = match &files.client_authority {
            None => TlsIdentity::from_files(&files.certificate, &files.key)?,
            Some(authority) => TlsIdentity::with_client_authority(&files.certificate, &files.key, authority)?,
        };
        Ok(Certificate { files: files.clone(), identity, seen })
    }

    /// Returns the identity, which reflects later reloads.
    pub fn identity(&self) -> TlsIdentity {
        self.identity.clone()
    }

    /// Presents each valid new certificate to new connections, until the node stops.
    pub async fn watch(self, env: Env) {
        let identity = self.identity();
        certificate_expiry::watch(&env, "tls.certificate", move || identity.expiry());

        let log_reload = |replaced: Result<(), TlsError>| match replaced {
            Ok(()) => tracing::info!("reloaded the TLS certificate"),
            Err(error) => tracing::error!(%error, "the new TLS certificate is invalid; keeping the previous one"),
        };
        file_watch::watch(self, Certificate::poll, log_reload, env).await;
    }

    fn poll(&mut self) -> Option<Result<(), TlsError>> {
        let is_new = self.seen.is_new(contents(&self.files));
        is_new.then(|| self.identity.replace(&self.files.certificate, &self.files.key))
    }
}

/// Reads the certificate and the key. An unreadable file gives `None`.
fn contents(files: &TlsFiles) -> [Option<Vec<u8>>; 2] {
    file_watch::contents([&files.certificate, &files.key])
}
