//! Operations on KCL applications. They are newer than [`proto`](crate::proto).

use crate::{Client, Error, Start, group_ref, latest, proto};
use anabranch_proto::latest::ResetKclApplicationRequest;
use anabranch_proto::latest::consumer_groups_client::ConsumerGroupsClient;

impl Client {
    /// Replaces the leases that a stopped KCL application has for `stream`, so that it continues at `start`.
    /// `application` is the name of its lease table.
    ///
    /// # Errors
    /// If a worker still renews a lease, or the node is older than 0.3.0. Repeat a call that was interrupted.
    pub async fn reset_kcl_application(&self, stream: &str, application: &str, start: Start) -> Result<(), Error> {
        let group = group_ref(stream, application).as_ref().map(latest::convert);
        let start = Some(latest::convert(&proto::GroupStart::from(start)));
        let send = |c, request| async move { ConsumerGroupsClient::new(c).reset_kcl_application(request).await };
        self.call_once(ResetKclApplicationRequest { group, start }, send).await.map(drop)
    }
}
