import { setImmediate } from 'node:timers/promises';
import { type Backlog, positionOf, type Work } from './backlog.ts';
import { BatchSize } from './batch-size.ts';
import { now } from './clock.ts';
import { HandlerCall, type HandlerPuts, outsideCalls } from './handler-call.ts';
import type { Keeper } from './keeper.ts';
import type { Lease } from './lease.ts';
import type { Outbox } from './outbox.ts';
import { PutResult } from './put-result.ts';
import type { Gap, Position, StreamRecord } from './records.ts';
import type { WorkerSettings } from './worker-settings.ts';

/** How long a handler that never waits for anything may keep the event loop from its timers and sockets. */
const TURN_MS = 10;

export type Handler =
  | { readonly takesBatches: false; readonly handle: (record: StreamRecord) => unknown }
  | { readonly takesBatches: true; readonly handle: (records: StreamRecord[]) => unknown };

/** Runs the application's code, one call at a time and under a confirmed lease. */
export class Delivery implements HandlerPuts {
  readonly outboxes: Set<Outbox>;
  /** The first failure of that code or of its puts. It is kept apart, so that it is never taken for one of a call. */
  failure: { error: unknown } | undefined;
  running: HandlerCall | undefined;
  readonly #settings: WorkerSettings;
  readonly #keeper: Keeper;
  readonly #handler: Handler;
  readonly #stop: () => void;
  readonly #batchSize: BatchSize;
  #turnEndsAt = 0;

  constructor(settings: WorkerSettings, keeper: Keeper, handler: Handler, stop: () => void) {
    this.outboxes = keeper.outboxes;
    this.#settings = settings;
    this.#keeper = keeper;
    this.#handler = handler;
    this.#stop = stop;
    // A program that waits for large batches has chosen their size.
    this.#batchSize = new BatchSize(settings.maxRecords, handler.takesBatches && settings.maxWaitMs === 0);
  }

  /** Delivers the next work of the backlog, or waits for some. */
  async step(backlog: Backlog, signal: AbortSignal): Promise<void> {
    const time = now();
    const taken = backlog.take(this.#batchSize.records, time);
    if (typeof taken === 'number') return backlog.added.wait(taken - time, signal);

    const { lease, work } = taken;
    if (work.kind !== 'last') await this.#deliver(lease, work, signal);
    if (signal.aborted || (lease.isActive && work.kind !== 'last')) return;
    backlog.drop(lease);
    await this.#keeper.release(lease, signal);
  }

  async reportExpiry(gap: Gap): Promise<void> {
    this.#keeper.enter(undefined, now());
    try {
      await outsideCalls(() => this.#settings.onGap(gap));
    } catch (error) {
      this.#end(error);
    }
    this.#keeper.exit(now());
  }

  fail(call: HandlerCall, error: unknown, subject = 'a put of the handler'): void {
    if (this.failure) return;
    const { stream, group, client } = this.#settings;
    const skip = `anabranch consumer skip ${stream} ${group} --force --through ${call.last}`;
    const records = call.first === call.last ? call.first : `${call.first} to ${call.last}`;
    // The application gets its error unchanged, so the numbers go to the log.
    const remedy = `only if a record is the cause, drop the records from the checkpoint to there with \`${skip}\``;
    const failure = `${subject} failed in ${call.shardId}, at ${records}`;
    client.logger.error(`${failure}, and the next run repeats that call; ${remedy}`);
    this.#end(error);
  }

  failLatePut(): void {
    if (this.failure) return;
    const message =
      'a handler has put a record after its call had ended, so a checkpoint could pass a record whose copy is not ' +
      'stored: await all work that puts, for example with `for` or `Promise.all` instead of `forEach(async …)`';
    for (const lease of this.#keeper.leases.values()) lease.hasEnded = true;
    this.#end(new TypeError(message));
    // The worker may have ended already.
    this.#settings.client.logger.error(message);
  }

  #end(error: unknown): void {
    this.failure ??= { error };
    this.#stop();
  }

  /** Stops at a failure, at the signal and at the end of the lease. */
  async #deliver(lease: Lease, work: Exclude<Work, { kind: 'last' }>, signal: AbortSignal): Promise<void> {
    const { takesBatches, handle } = this.#handler;
    const records = work.kind === 'records' ? work.records : [];
    // The handler may change its batch.
    const size = records.length;
    const count = takesBatches ? 1 : Math.max(size, 1);
    // One reading of the clock ends a call and starts the next.
    let time = now();
    for (let index = 0; index < count; index++) {
      for (let wait; lease.isActive && !signal.aborted && (wait = this.#obstacle(lease, time, signal)); time = now()) {
        await wait;
      }
      if (!lease.isActive || signal.aborted) return;

      const record = records[index];
      const end: Position = record && index < count - 1 ? positionOf(record) : work.end;
      const call = new HandlerCall(this, lease.id.shardId, (record ?? end).sequenceNumber, end.sequenceNumber);
      this.#keeper.enter(lease, time);
      this.running = call;
      try {
        const result =
          work.kind === 'gap'
            ? call.run(this.#settings.onGap, work.gap)
            : takesBatches
              ? call.run(handle, records)
              : call.run(handle, record!);
        // A returned put holds the checkpoint anyway. A wait for it would cost a round trip for each call.
        if (result !== undefined && !(result instanceof PutResult && result.call === call)) {
          await Promise.resolve(result);
        }
        call.end();
        lease.process(end, call);
      } catch (error) {
        this.fail(call, error, 'the handler');
      }
      this.running = undefined;
      const timing = this.#keeper.exit((time = now()));
      if (takesBatches && size > 0) this.#batchSize.learn(size, timing);
    }
  }

  /** What the next call must wait for. The usual answer is nothing, and costs no promise. */
  #obstacle(lease: Lease, time: number, signal: AbortSignal): Promise<unknown> | undefined {
    if (time > this.#turnEndsAt) return setImmediate().then(() => (this.#turnEndsAt = now() + TURN_MS));
    for (const outbox of this.outboxes) {
      if (outbox.isEmpty) this.outboxes.delete(outbox);
      if (!outbox.isFull) continue;
      this.#keeper.awaitsPuts = true;
      return outbox.waitForSpace(signal).then(() => (this.#keeper.awaitsPuts = false));
    }
    return this.#keeper.isConfirmed(lease, time) ? undefined : this.#keeper.confirm(lease, signal);
  }
}
