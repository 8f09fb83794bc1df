import { addAbortListener } from 'node:events';
import { isGeneratorFunction } from 'node:util/types';
import type { Handler } from './delivery.ts';
import { Membership } from './membership.ts';
import type { StreamRecord } from './records.ts';
import { type WorkerOptions, WorkerSettings } from './worker-settings.ts';

export interface RunOptions {
  /** Stops the worker, as `stop` does. */
  signal?: AbortSignal | undefined;
}

/** A member of a consumer group. It calls its handler once at a time, in order for each shard. */
export class Worker implements AsyncDisposable {
  readonly #settings: WorkerSettings;
  #running: { membership: Membership; ended: Promise<unknown> } | undefined;
  #isStopped = false;

  /** Takes a stream's name or ARN, and the group's name. */
  constructor(stream: string, group: string, options: WorkerOptions = {}) {
    this.#settings = new WorkerSettings(stream, group, options);
  }

  /**
   * Joins the group, and calls the handler with one record at a time. The handler may be async. The worker keeps
   * waiting while it has no shard, and retries without a limit while no node responds.
   *
   * No checkpoint passes a call before the records that it has put are stored, even if it has not awaited them. No call
   * starts while a producer that the handler has used is full.
   *
   * However it ends, it waits for the puts of the calls that have succeeded, checkpoints those calls and leaves the
   * group. It resolves after a clean stop, and otherwise rejects with one of these:
   *
   * - The handler's error, or that of a put which the handler has not taken. The next worker repeats that call.
   * - A `TypeError` if work that the handler has not awaited puts a record after its call.
   * - An `AnabranchError` for a permanent failure, such as a missing stream or `DuplicateWorkerName`.
   * - The failure of the last checkpoint. The records since the previous one will repeat.
   */
  run(handle: (record: StreamRecord) => unknown, options: RunOptions = {}): Promise<void> {
    return this.#run({ takesBatches: false, handle }, options);
  }

  /** Like `run`, with the waiting records of one shard in each call, up to `maxRecords`. */
  runBatches(handle: (records: StreamRecord[]) => unknown, options: RunOptions = {}): Promise<void> {
    return this.#run({ takesBatches: true, handle }, options);
  }

  /** Ends `run` after the current call, and any later one at once. The handler may call it. */
  stop(): void {
    this.#isStopped = true;
    this.#running?.membership.stop();
  }

  /** Stops the worker, and waits until it has left. `run` reports a failure. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.stop();
    await this.#running?.ended;
  }

  async #run(handler: Handler, { signal }: RunOptions): Promise<void> {
    if (this.#running) throw new TypeError('the worker is already running: create another one for concurrency');
    if (isGeneratorFunction(handler.handle))
      throw new TypeError('a handler cannot be a generator: nothing would run it');
    if (this.#isStopped || signal?.aborted) return;
    const membership = new Membership(this.#settings, handler);
    using _listener = signal && addAbortListener(signal, () => membership.stop());
    const run = membership.run().finally(() => (this.#running = undefined));
    this.#running = { membership, ended: run.catch(() => undefined) };
    await run;
  }
}
