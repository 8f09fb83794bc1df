//! Authorizes the console's views and reads with the actions of the Kinesis operations that show the same data.

use super::authorized_gateway::AuthorizedGateway;
use crate::target::Target;
use crate::{attachments, browse, coordination, groups, resolve};
use anabranch_coordination::{Query, Reply};
use anabranch_service::*;
use anabranch_table::{Query as TableQuery, Read, Response};
use anabranch_types::{HashKey, ShardId, StreamName};

const TABLES_PER_PAGE: u32 = 100;
/// How many items of a table are examined to find the streams of a KCL application.
const LEASES_EXAMINED: u32 = 100;

impl BrowseService for AuthorizedGateway {
    fn denial_of<'a>(
        &'a self,
        context: &'a RequestContext,
        action: String,
        target: ActionTarget,
    ) -> Call<'a, Option<String>> {
        Box::pin(async move {
            match self.quiet().probe(context, &action, &target).await {
                Err(error) if error.code == ErrorCode::AccessDenied => Ok(Some(error.message.into_owned())),
                result => result.map(|()| None),
            }
        })
    }

    fn is_operator(&self, context: &RequestContext) -> Result<bool, ApiError> {
        self.identify(context)?;
        Ok(self.check_operator(context, "Health").is_ok())
    }

    fn streams<'a>(&'a self, context: &'a RequestContext, only: Option<StreamName>) -> Call<'a, Vec<StreamOverview>> {
        Box::pin(async move {
            if let Some(stream) = only.map(StreamSelector::by_name) {
                self.authorize(context, Operation::DescribeStreamSummary, Target::Stream(&stream)).await?;
                return Ok(vec![browse::overview(&*resolve::stream(&self.gateway, context, &stream).await?, true)]);
            }
            self.quiet().visible_streams(context).or_else(|denial| {
                self.gateway.audit(context, "kinesis:ListStreams", Target::Account).finish_with(Err(denial))
            })
        })
    }

    fn shards<'a>(&'a self, context: &'a RequestContext, stream: StreamName) -> Call<'a, Vec<ShardSpan>> {
        Box::pin(async move {
            let stream = StreamSelector::by_name(stream);
            self.authorize(context, Operation::ListShards, Target::Stream(&stream)).await?;
            Ok(resolve::stream(&self.gateway, context, &stream).await?.shards().iter().map(browse::span).collect())
        })
    }

    fn applications<'a>(&'a self, context: &'a RequestContext) -> Call<'a, Vec<Application>> {
        Box::pin(async move {
            self.identify(context)?;
            let Reply::Groups(groups) = coordination::query(&self.gateway, context, Query::ListGroups(None)).await?
            else {
                return Err(coordination::unexpected_reply());
            };

            let mut applications = Vec::new();
            for GroupSummary { key, .. } in groups {
                let Some(map) = self.gateway.view.load().map.stream(key.stream).cloned() else { continue };
                let target = Target::StreamName(&map.stream.name);
                if map.stream.account == context.account
                    && self.quiet().authorize_named(context, "ListConsumerGroups", target).await.is_ok()
                {
                    let stream = Some(map.stream.name.clone());
                    applications.push(Application { name: key.name, is_kcl: false, stream });
                }
            }

            applications.extend(self.kcl_applications(context).await?);
            Ok(applications)
        })
    }

    fn kcl_stream<'a>(&'a self, context: &'a RequestContext, table: String) -> Call<'a, Option<StreamName>> {
        Box::pin(async move {
            self.authorize(context, Operation::ListStreams, Target::Account).await?;
            self.kcl_caller(context, &table).await?.kcl_stream(&table).await
        })
    }

    fn channels<'a>(&'a self, context: &'a RequestContext, request: ListChannels) -> Call<'a, AttachmentPage> {
        Box::pin(async move {
            self.authorize(context, Operation::ListChannels, Target::Account).await?;
            attachments::list_channels(&self.gateway, context, request).await
        })
    }

    fn channel<'a>(&'a self, context: &'a RequestContext, request: DescribeChannel) -> Call<'a, ChannelDescription> {
        Box::pin(async move {
            self.authorize(context, Operation::DescribeChannel, Target::Attachment(&request.channel)).await?;
            attachments::describe_channel(&self.gateway, context, request).await
        })
    }

    fn browse<'a>(&'a self, context: &'a RequestContext, request: Browse) -> Call<'a, Browsed> {
        Box::pin(async move {
            self.authorize_browsing(context, &request.stream).await?;
            browse::read(&self.gateway, context, request).await
        })
    }

    fn partition_key<'a>(
        &'a self,
        context: &'a RequestContext,
        stream: StreamName,
        shard: ShardId,
        hash: HashKey,
    ) -> Call<'a, Option<String>> {
        Box::pin(async move {
            self.authorize_browsing(context, &stream).await?;
            Ok(browse::partition_key(&self.gateway, context, stream, shard, hash).await)
        })
    }
}

impl AuthorizedGateway {
    async fn authorize_browsing(&self, context: &RequestContext, stream: &StreamName) -> Result<(), ApiError> {
        self.authorize(context, Operation::GetShardIterator, Target::StreamName(stream)).await?;
        self.authorize(context, Operation::GetRecords, Target::StreamName(stream)).await
    }

    async fn kcl_applications(&self, context: &RequestContext) -> Result<Vec<Application>, ApiError> {
        let mut applications = Vec::new();
        let mut after = None;
        loop {
            let list = TableQuery::ListTables { after, limit: TABLES_PER_PAGE };
            let Some(Response::TableNames(tables, has_more)) = self.query_if_allowed(context, list).await? else {
                return Ok(applications);
            };
            after = tables.last().cloned();

            for name in tables {
                let read = Read { table: name.clone(), limit: Some(LEASES_EXAMINED), ..Read::default() };
                if let Some(Response::Page(page)) = self.query_if_allowed(context, TableQuery::Scan(read, None)).await?
                {
                    let streams = groups::kcl_streams(&self.gateway, context, &name, &page).await;
                    let application = |stream| Application { name: name.clone(), is_kcl: true, stream };
                    applications.extend(streams.into_iter().map(application));
                }
            }
            if !has_more {
                return Ok(applications);
            }
        }
    }

    /// `None` if the caller may not run `query`, or if its table is gone.
    async fn query_if_allowed(
        &self,
        context: &RequestContext,
        query: TableQuery,
    ) -> Result<Option<Response>, ApiError> {
        match TableService::query(&self.quiet(), context, query).await {
            Err(error) if error.code == ErrorCode::AccessDenied => Ok(None),
            result => Ok(result?.ok()),
        }
    }
}
