//! The certificate that was given for the TLS port. It is renewed while the node runs; who vouches for clients is not.

use crate::config::TlsFiles;
use crate::file_watch::{self, ChangeDetector};
use anabranch_aws_api::{TlsError, TlsIdentity};
use anabranch_runtime::Env;
use std::fs;

/// The files, and what the port shows of them.
pub(super) struct Certificate {
    files: TlsFiles,
    identity: TlsIdentity,
    seen: ChangeDetector<[Option<Vec<u8>>; 2]>,
}

impl Certificate {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] when they cannot be used: there is no certificate to go on with.
    pub fn open(files: &TlsFiles) -> Result<Self, TlsError> {
        let mut seen = ChangeDetector::default();
        // First: what changes from here on is found by the next look.
        seen.is_new(contents(files));
        let identity = match &files.client_authority {
            None => TlsIdentity::from_files(&files.certificate, &files.key)?,
            Some(authority) => TlsIdentity::with_client_authority(&files.certificate, &files.key, authority)?,
        };
        Ok(Certificate { files: files.clone(), identity, seen })
    }

    /// What the port shows, now and later.
    pub fn identity(&self) -> TlsIdentity {
        self.identity.clone()
    }

    /// Shows new connections what the files hold from now on, whenever that is something else that can be used.
    pub async fn watch(self, env: Env) {
        let log_reload = |replaced: Result<(), TlsError>| match replaced {
            Ok(()) => tracing::info!("the certificate was renewed: new connections are shown the new one"),
            Err(error) => tracing::error!(%error, "the renewed certificate cannot be used: the one before it stays"),
        };
        file_watch::watch(self, Certificate::poll, log_reload, env).await;
    }

    fn poll(&mut self) -> Option<Result<(), TlsError>> {
        let is_new = self.seen.is_new(contents(&self.files));
        is_new.then(|| self.identity.replace(&self.files.certificate, &self.files.key))
    }
}

/// Of certificate and key; none of one that cannot be read.
fn contents(files: &TlsFiles) -> [Option<Vec<u8>>; 2] {
    [&files.certificate, &files.key].map(|path| fs::read(path).ok())
}
