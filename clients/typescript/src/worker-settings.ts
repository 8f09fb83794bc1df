import { randomBytes } from 'node:crypto';
import { hostname } from 'node:os';
import { create, type MessageInitShape } from '@bufbuild/protobuf';
import { durationFromMs, timestampFromDate } from '@bufbuild/protobuf/wkt';
import { type Client, settingsOf } from './client.ts';
import { checkOptions, inRange } from './errors.ts';
import {
  type ConsumeRequest,
  ConsumeRequestSchema,
  type GroupStartSchema,
} from './generated/anabranch/v1/consumer_groups_pb.ts';
import { streamRef } from './link.ts';
import type { Gap } from './records.ts';
import type { Settings } from './settings.ts';

/** Times are in milliseconds. */
export interface WorkerOptions {
  client?: Client | undefined;
  /** Unique among the running workers. Default: the host's name and a random suffix. */
  name?: string | undefined;
  /** Applies only to a new group. Default: `oldest`. */
  start?: 'oldest' | 'latest' | Date | undefined;
  /** Sets the group's. A crashed worker loses its shards after this time. */
  leaseTime?: number | undefined;
  /** How long the worker keeps its shards during one call. Default: 300,000, or `leaseTime` if that is set. */
  maxCallTime?: number | undefined;
  /** The largest batch, up to 10,000. Default: 500. */
  maxRecords?: number | undefined;
  /** How long `runBatches` waits for `maxRecords` records of a shard. Default: 0. */
  maxWait?: number | undefined;
  /** With `false`, the handler gets KPL's aggregates whole. Default: `true`. */
  unpackAggregates?: boolean | undefined;
  /** It may be async, and its failure ends the worker. Default: a warning in the log. */
  onGap?: ((gap: Gap) => unknown) | undefined;
}

// prettier-ignore
const OPTIONS = [
  'client', 'name', 'start', 'leaseTime', 'maxCallTime', 'maxRecords', 'maxWait', 'unpackAggregates', 'onGap',
] as const;

/** The options of a worker, checked and with their defaults. */
export class WorkerSettings {
  readonly stream: string;
  readonly group: string;
  readonly client: Settings;
  readonly request: ConsumeRequest;
  readonly maxRecords: number;
  readonly maxCallMs: number;
  readonly maxWaitMs: number;
  readonly unpackAggregates: boolean;
  readonly onGap: (gap: Gap) => unknown;

  constructor(stream: string, group: string, options: WorkerOptions) {
    checkOptions('Worker', options, OPTIONS);
    const { leaseTime } = options;
    this.stream = stream;
    this.group = group;
    this.client = settingsOf(options.client);
    this.maxRecords = Math.floor(inRange('maxRecords', options.maxRecords ?? 500, 1, 10_000));
    this.maxCallMs = inRange('maxCallTime', options.maxCallTime ?? (leaseTime ? 0 : 300_000), 0, Infinity);
    this.maxWaitMs = inRange('maxWait', options.maxWait ?? 0);
    this.unpackAggregates = options.unpackAggregates ?? true;
    this.onGap =
      options.onGap ??
      (({ shardId, lastSequenceNumber, until }) => {
        const fate = lastSequenceNumber ? `were trimmed, up to ${lastSequenceNumber}` : 'may have expired';
        this.client.logger.warn(`unread records of ${shardId} until ${until.toISOString()} ${fate}`);
      });
    this.request = create(ConsumeRequestSchema, {
      group: { stream: streamRef(stream), name: group },
      workerName: options.name ?? `${hostname().slice(0, 64)}-${randomBytes(6).toString('hex')}`,
      start: groupStart(options.start ?? 'oldest'),
      maxRecords: this.maxRecords,
      leaseTime: leaseTime === undefined ? undefined : durationFromMs(inRange('leaseTime', leaseTime, 1000, 3_600_000)),
    });
  }
}

function groupStart(start: unknown): MessageInitShape<typeof GroupStartSchema> {
  if (start === 'oldest' || start === 'latest') return { at: { case: start, value: true } };
  if (start instanceof Date) return { at: { case: 'timestamp', value: timestampFromDate(start) } };
  throw new TypeError(`start must be "oldest", "latest" or a Date, not ${String(start)}`);
}
