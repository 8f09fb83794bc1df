// The types that the JSDoc comments in web/ use. Times are milliseconds since the Unix epoch.

// The globals of web/vendor. Preact declares its own.
declare const preactHooks: typeof import('preact/hooks');
declare const htm: typeof import('htm').default;

type Children = import('preact').ComponentChildren;
type Tone = 'good' | 'warn' | 'bad' | 'info' | 'plain';
type Params = Record<string, string | undefined>;
type Polled<T> = { data?: T; error?: Error; loaded?: number };
type Column<T> = { title: string; cell: (row: T) => Children; style?: string };

type Settings = { needsLogin: boolean; region: string | null; tlsPort: number | null };
/** `keys` has a signing key for each day and service. */
type Session = { accessKey: string; token: string; user: string; expires: number; keys: Record<string, CryptoKey> };

// The responses of src/operations.
type Stream = {
  name: string; status: string; mode: string; shards: number | null; retentionHours: number | null; isTiered?: boolean;
};
type Shard = {
  id: number; parents: number[]; start: string; end: string; group: number; opened: number; closed: number | null;
};
type HotKey = { hash: string; perMille: number; name: string | null };
type Load = {
  shard: number; perMille: number; bytes: number; records: number; throttled: number;
  splitAt: string | null; hotKey: HotKey | null;
};
type Series = Record<string, number[] | undefined>;
type Traffic = { now: number; started: number; total: Series; streams: Record<string, Series> };
type Application = { name: string; isKcl: boolean; stream: string | null };
type Backlog = { records: number | null; bytes: number; isEstimate: boolean };
type Lease = {
  shard: number; owner: string | null; checkpoint: string | null; lagMillis: number | null; backlog?: Backlog | null;
};
type Gap = { shard: number; start: number; end: number };
type Progress = {
  retentionMillis?: number; delayedTimeLeftMillis?: number | null; workers: string[]; shards: Lease[]; gaps?: Gap[];
};
type Start = 'oldest' | 'newest' | { time: number } | { sequence: string } | { counter: string };
type Cursor = { shard: number; start: Start; part?: number };
type StreamRecord = {
  shard: number; sequence: string; part: number | null; time: number; key: string; size: number; data: string;
  gzip?: 'whole' | 'cut';
  /** Set by the page: the records of its shard that the live view skipped just before it. */
  skipped?: number;
};
type Slice = {
  cursor: Cursor; records: StreamRecord[]; scanned: number; matched: number; until: number | null;
  since: number | null; isAtTip: boolean; isPastEnd: boolean; children: number[]; error: string | null;
};
type Limits = 'default' | 'off' | {
  writeBytes: number; writeRecords: number; readBytes: number; readCalls: number; consumerReadBytes: number;
};
type Attachment = { id: string; arn: string; name: string; stream: string; created: number };
type QueueCounts = {
  visible: number; hasMoreVisible: boolean; inFlight: number; deadLetters: number; oldest: number | null;
};
type Queue = Attachment & {
  start: number; visibilitySeconds: number; maxReceiveCount: number | null;
  counts: QueueCounts | null; problem: string | null;
};
type ChannelCounts = {
  lagMillis: number; records: number; bytes: number; objects: number; deadLetters: number;
  expiredUntil: number | null; isFailing: boolean;
};
type Channel = Attachment & {
  bucket: string; keyTemplate: string; format: string; compression: string; storageClass: string;
  freshnessSeconds: number; deadLetterUrl: string; counts: ChannelCounts | null; problem: string | null;
};
type StreamTier = { localRetentionSeconds: number | null; tieredBytes: number | null; backlogBytes: number | null };
type StreamStorage = {
  storedBytes: number | null; capMode: string; capBytes: number | null; isProtected: boolean; tier: StreamTier | null;
};
type ErasingNode = { id: number; isDown: boolean; obstacle: string | null };
type HealthFinding = {
  text: string; isProblem: boolean; writes: string; effect: string; remedy: string | null; group: number | null;
};
type Health = {
  findings: HealthFinding[]; unavailableStreams: string[]; unwritableStreams: string[]; isOperator: boolean;
};
type Need = { action: string; stream?: string | null; group?: string; arn?: string; table?: string };
type Operations = {
  CheckAccess: (string | null)[]; GetHealth: Health;
  DescribeChannel: Channel; DescribeQueue: Queue; GetLimits: Limits; ListChannels: Listed<Channel>[];
  ListQueues: Listed<Queue>[];
  DeleteGroup: true; DescribeApplication: Progress; GetCallerIdentity: string; GetLoad: Load[]; GetTraffic: Traffic;
  ListApplications: Application[]; ListShards: Shard[]; ListStreams: Stream[]; ReadRecords: Slice[]; ResetGroup: true;
  IdentifyKclApplication: string | null; ResetKclApplication: true;
  GetStorage: StreamStorage; SetCap: true; SetProtection: true; SetShortRetention: true;
  TrimStream: { trim: number; shards: number }; DescribeTrim: ErasingNode[];
};

/** An application with its progress. `lag` is the highest of its shards, or null if one is unknown. */
type Consumer = Application & { progress?: Progress; lag: number | null };
/** A queue or channel whose description may be missing. */
type Listed<T> = Attachment & Partial<T>;
type Finding = { tone: Tone; title: string; detail: string; href: string };
/** The findings of `anabranch health` that share a remedy. `effect` is the worst of theirs. */
type Incident = { tone: Tone; texts: string[]; effect: string; remedy: string | null };

// DescribeStreamSummary of the Kinesis API.
type Summary = {
  StreamName: string; StreamARN: string; StreamStatus: string; StreamModeDetails: { StreamMode: string };
  RecordDistributionStrategy?: string;
  OpenShardCount: number; RetentionPeriodHours: number; EncryptionType: string; MaxRecordSizeInKiB: number;
  StreamCreationTimestamp: number; ConsumerCount: number;
};

// GET /status, which crates/api/admin defines.
type ClusterNode = {
  id: number; name: string; roles: string[]; down: boolean; addresses: string[]; state: string; zone: string;
  requires_tls: boolean;
  replicas: number | null; stored_bytes: number | null; free_bytes: number | null; round_trip_micros?: number | null;
};
type Replica = { node: number; state: string; lag_entries: number | null; down: boolean };
type Group = { id: number; replicas: Replica[]; leader: number | null; failure: string | null };
type Upgrade = {
  feature_level: number; remaining_seconds: number; older_nodes: number[]; down_nodes: number[]; warnings: string[];
};
type Balancing = {
  paused: boolean; splits: { group: number; child: number; shards: number }[];
  moves: { group: number; from: number | null; to: number; bytes: number | null }[];
  moves_waiting: number; bytes_left: number;
};
type Status = {
  version: string; node: number; ready: boolean; reasons: string[]; uptime_seconds: number; nodes: ClusterNode[];
  groups: Group[]; repairs: string[]; shards: { group: number }[];
  upgrade?: Upgrade | null; balancing?: Balancing;
  streams: { name: string; stored_bytes: number | null }[];
};
