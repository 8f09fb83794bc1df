//! The tables of plain calls between roles: those whose parameters are the fields of one message of `peer.proto`.
//!
//! Each row generates the method of the role's trait, the call to another node and that node's handler:
//!
//! ```text
//! Name(RequestMessage) [on lane for group]
//!     method(field: Type, ...) -> Output = default;
//! ```
//!
//! - `lane` is the connection that carries the call, and `group` appears in its errors. A row with `[custom]` instead
//!   has its call written out in `wire/client/remote_storage.rs`.
//! - Each `Type` implements `Field` of `wire/codec.rs`, and `Output` implements `Reply`.
//! - `default` is optional. It is the result of an implementation that omits the method.

macro_rules! storage_calls {
    ($derive:ident $($argument:ident)*) => {
        $derive! {
            $($argument)*
            /// Charges the bytes of a granted read to its limit (I8).
            ChargeRead(ChargeReadRequest) [on calls for read.group]
                charge_read(read: ReadRequest, bytes: u64) -> () = not_leader(read.group);
            /// Reads for the members of a feed. `None` if the feed has ended, or this node is too old to have feeds.
            Feed(FeedRequest) [custom]
                feed(group: GroupId, poll: FeedPoll) -> Option<FeedReply> = Ok(None);
            /// Ends the wait of a feed's current poll, or else of its next one.
            WakeFeed(WakeFeedRequest) [on calls for group]
                wake_feed(group: GroupId, feed: FeedId) -> () = not_leader(group);
            /// Finds the counter to start reading at.
            Locate(LocateRequest) [on calls for group]
                locate(group: GroupId, shard: ShardKey, start: ReadStart) -> Counter;
            /// Counts about `read.bytes_max` of a shard's records from `read.from` on, and estimates the rest. It uses no
            /// budget. Needs feature level 30.
            Backlog(BacklogRequest) [on calls for read.group]
                backlog(read: ReadRequest) -> crate::ShardBacklog = not_leader(read.group);
            /// Permanently closes shards of a stream and returns their endings in the same order. Idempotent.
            Seal(SealRequest) [on calls for group]
                seal(group: GroupId, stream: StreamUid, shards: Arc<[ShardId]>) -> Vec<Ending>;
            /// Drops a stream's shards. Idempotent.
            DropStream(DropStreamRequest) [on calls for group]
                drop_stream(group: GroupId, stream: StreamUid) -> ();
            /// The write load of the shards of `streams` in `group`. A leader measures a stream only while it is
            /// queried, and reports nothing if limits are disabled.
            Loads(LoadsRequest) [on calls for group]
                loads(group: GroupId, streams: Arc<[StreamUid]>) -> Vec<StreamLoad> = Ok(Vec::new());
            /// Applies an encoded request of `anabranch-coordination`, and returns the encoded result once it is
            /// durable.
            Execute(CoordinationRequest) [custom]
                execute(group: GroupId, message: Bytes) -> Bytes = not_leader(group);
            /// Evaluates an encoded query of `anabranch-coordination`. It sees everything acknowledged before the call.
            Query(CoordinationRequest) [on queries for group]
                query(group: GroupId, message: Bytes) -> Bytes = not_leader(group);
            /// Serves an encoded [`BackupCall`](crate::BackupCall). Needs feature level 11.
            Backup(BackupRequest) [on reads for group]
                backup(group: GroupId, message: Bytes) -> Bytes = not_leader(group);
            /// Serves an encoded call of `anabranch-queue`. `waits` is whether it is a long poll.
            /// Needs feature level 16.
            Queue(QueueRequest) [custom]
                queue(group: GroupId, message: Bytes, waits: bool) -> Bytes = not_leader(group);
            /// Serves a call about a split of `group`. Needs feature level 19.
            Split(SplitRequest) [on calls for group]
                split(group: GroupId, message: SplitCall) -> SplitVerdict = not_leader(group);
            /// Takes a step of a trim in one shard.
            Trim(TrimRequest) [on calls for group]
                trim(group: GroupId, message: TrimCall) -> Option<RecordMark> = not_leader(group);
            /// Reads the running time or a stream's horizon, or confirms the clock.
            Expiry(ExpiryRequest) [on calls for group]
                expiry(group: GroupId, message: crate::ExpiryCall) -> crate::ExpiryReply = not_leader(group);
            /// Measures, verifies or gives up records in the tier. Needs feature level 22.
            Tier(TierRequest) [on calls for group]
                tier(group: GroupId, message: TierCall) -> TierReply = not_leader(group);
            /// Transfers leadership of `group` to `to_replica` and waits until it leads. Concurrent calls are
            /// redirected to the new leader.
            TransferLeader(TransferLeaderRequest) [on calls for group]
                transfer_leader(group: GroupId, to_replica: ReplicaId) -> ();
            /// Starts to read every block of this node's replica of `group`, unless it is verified or being verified.
            /// [`StorageNode::report`] shows the result.
            Verify(VerifyRequest) [on calls for group]
                verify(group: GroupId) -> () = Err(NodeError::unavailable("this node verifies nothing"));
            /// The state hash of this node's replica of `group` (I9).
            StateHash(StateHashRequest) [on calls for group]
                state_hash(group: GroupId) -> StateHash;
            /// Digests of the history of this node's replica, at a few recent log indexes. Unlike the state hash, they
            /// cost nothing, and busy replicas have indexes in common.
            Digests(StateHashRequest) [on calls for group]
                digests(group: GroupId) -> Vec<StateHash> = Ok(Vec::new());
            /// Reports this node's replicas of data groups. A stopping node fails this call, so that it is given no
            /// leadership.
            Report(Empty) [on calls for GroupId::METADATA]
                report() -> Vec<GroupReport>;
            /// The bytes of `stream` in this node's replica, which need not lead. Needs feature level 20.
            StoredBytes(StoredBytesRequest) [on calls for group]
                stored_bytes(group: GroupId, stream: StreamUid) -> StoredShards
                    = Err(NodeError::unavailable("this node does not measure streams"));
            /// This node's time. A node that fails this call has no influence on when data expires.
            WallTimes(Empty) [on calls for GroupId::METADATA]
                wall_times() -> WallTimes = Err(NodeError::unavailable("this node does not report its time"));
            /// Evaluates an encoded query of `anabranch-metric-store` on this node's metrics. It involves no group.
            QueryMetrics(MetricsRequest) [on calls for GroupId::METADATA]
                query_metrics(query: Bytes) -> Bytes = Err(NodeError::unavailable("this node keeps no metrics"));
        }
    };
}

macro_rules! metadata_calls {
    ($derive:ident $($argument:ident)*) => {
        $derive! {
            $($argument)*
            /// Creates a stream and waits until it is ACTIVE. A retry with the same request id gets the same reply
            /// (I12).
            CreateStream(CreateStreamRequest) [on calls for GroupId::METADATA]
                create_stream(request_id: RequestId, account: AccountId, name: StreamName, shards: NonZeroU32)
                    -> CreateStreamReply;
            /// Proposes an encoded catalog command and returns its encoded outcome. The command must be safe to repeat
            /// (I12). [`propose`] is the typed wrapper.
            Propose(ProposeRequest) [on calls for GroupId::METADATA]
                propose(command: Bytes) -> Bytes;
            /// A map version that includes everything acknowledged before this call.
            Version(Empty) [on calls for GroupId::METADATA]
                version() -> MapVersion;
        }
    };
}

macro_rules! trait_methods {
    (@method $(#[$doc:meta])* $method:ident($($parameters:tt)*) -> $output:ty) => {
        $(#[$doc])*
        fn $method(&self, $($parameters)*) -> BoxFuture<'_, Result<$output, NodeError>>;
    };
    (@method $(#[$doc:meta])* $method:ident($($parameters:tt)*) -> $output:ty = $default:expr) => {
        $(#[$doc])*
        #[allow(unused_variables, reason = "a default ignores most parameters")]
        fn $method(&self, $($parameters)*) -> BoxFuture<'_, Result<$output, NodeError>> {
            Box::pin(std::future::ready($default))
        }
    };
    ($(
        $(#[$doc:meta])*
        $name:ident $request:tt $lane:tt $method:ident $parameters:tt -> $output:ty $(= $default:expr)?;
    )*) => {
        $(trait_methods!(@method $(#[$doc])* $method $parameters -> $output $(= $default)?);)*
    };
}

pub(crate) use {metadata_calls, storage_calls, trait_methods};
