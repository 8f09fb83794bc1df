//! `anabranch.v1.Account`.

use crate::call::{Call, into_response};
use crate::errors::CallError;
use crate::wire;
use anabranch_api::UpdateAccountSettings;
use anabranch_proto::v1::account_server::Account;
use anabranch_proto::v1::{
    DescribeAccountSettingsRequest, DescribeAccountSettingsResponse, DescribeLimitsRequest, DescribeLimitsResponse,
    UpdateAccountSettingsRequest, UpdateAccountSettingsResponse,
};
use tonic::{Request, Response, Status};

impl Call {
    async fn limits(&self, _: DescribeLimitsRequest) -> Result<DescribeLimitsResponse, CallError> {
        let limits = self.service.describe_limits(&self.context()).await?;
        Ok(DescribeLimitsResponse {
            open_shard_count: limits.open_shards,
            shard_limit: limits.shard_limit,
            on_demand_stream_count: limits.on_demand_streams,
            on_demand_stream_limit: limits.on_demand_stream_limit,
        })
    }

    async fn settings(&self, _: DescribeAccountSettingsRequest) -> Result<DescribeAccountSettingsResponse, CallError> {
        let settings = self.service.describe_account_settings(&self.context()).await?;
        Ok(DescribeAccountSettingsResponse { commitment: Some(wire::commitment_out(settings.commitment)) })
    }

    async fn update_settings(
        &self,
        request: UpdateAccountSettingsRequest,
    ) -> Result<UpdateAccountSettingsResponse, CallError> {
        let is_committed = wire::commitment_in(request.commitment())?;
        let settings =
            self.service.update_account_settings(&self.context(), UpdateAccountSettings { is_committed }).await?;
        Ok(UpdateAccountSettingsResponse { commitment: Some(wire::commitment_out(settings.commitment)) })
    }
}

#[tonic::async_trait]
impl Account for Call {
    async fn describe_limits(
        &self,
        request: Request<DescribeLimitsRequest>,
    ) -> Result<Response<DescribeLimitsResponse>, Status> {
        into_response(self.limits(request.into_inner()).await)
    }

    async fn describe_account_settings(
        &self,
        request: Request<DescribeAccountSettingsRequest>,
    ) -> Result<Response<DescribeAccountSettingsResponse>, Status> {
        into_response(self.settings(request.into_inner()).await)
    }

    async fn update_account_settings(
        &self,
        request: Request<UpdateAccountSettingsRequest>,
    ) -> Result<Response<UpdateAccountSettingsResponse>, Status> {
        into_response(self.update_settings(request.into_inner()).await)
    }
}
