//! Operations on KCL applications.

use crate::proto::ResetKclApplicationRequest;
use crate::{Client, Connection, Error, Start, group_ref};

impl Client {
    /// Replaces the leases that a stopped KCL application has for `stream`, so that it continues at `start`.
    /// `application` is the name of its lease table.
    ///
    /// # Errors
    /// If a worker still renews a lease. Repeat a call that was interrupted.
    pub async fn reset_kcl_application(&self, stream: &str, application: &str, start: Start) -> Result<(), Error> {
        let group = group_ref(stream, application);
        let start = Some(start.into());
        let send = |c: Connection, request| async move { c.groups().reset_kcl_application(request).await };
        self.call_once(ResetKclApplicationRequest { group, start }, send).await.map(drop)
    }
}
