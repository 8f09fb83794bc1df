import { randomBytes } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { durationFromMs } from '@bufbuild/protobuf/wkt';
import { type Client, settingsOf } from './client.ts';
import { age, backOff, sleep } from './clock.ts';
import { AnabranchError, checkOptions, inRange, toError } from './errors.ts';
import { isExiting } from './exit.ts';
import { ProduceOpenSchema } from './generated/anabranch/v1/records_pb.ts';
import { Link, streamRef } from './link.ts';
import { Outbox } from './outbox.ts';
import { isTooLateToResend, ProduceCall, RECORD_TIMEOUT_MS, type Writer } from './produce-call.ts';
import type { Stored } from './put-result.ts';
import { Patience } from './timers.ts';

/** On a slow link, a ping would time out behind the records. A node may open its window only every 32 s. */
const PING_PAUSE_MS = 40_000;
const CONNECTION_LIFETIME_MS = 90_000;

/** Times are in milliseconds. */
export interface ProducerOptions {
  client?: Client | undefined;
  /** How long a record waits for a batch. Default: 20. */
  linger?: number | undefined;
  /** The producer is full while the records without a result need this much. Default: 32 MiB. */
  bufferBytes?: number | undefined;
  /** How long a record is retried without progress. Default: 90,000. */
  retryTimeout?: number | undefined;
}

/**
 * Stores each record once, in order for each partition key.
 *
 * Buffered records keep the process alive, and an idle producer does not. If a record fails and the program neither
 * awaits it nor calls `flush` or `close` afterwards, the process ends with the exit code 1.
 */
export class Producer implements AsyncDisposable {
  readonly #writer: Writer;
  readonly #outbox: Outbox;
  readonly #link: Link;
  readonly #retryTimeoutMs: number;
  readonly #stopping = new AbortController();
  #isSending = false;
  #isClosed = false;

  /** Takes a stream's name or ARN. It connects at the first put. */
  constructor(stream: string, options: ProducerOptions = {}) {
    checkOptions('Producer', options, ['client', 'linger', 'bufferBytes', 'retryTimeout']);
    const settings = settingsOf(options.client);
    const bufferBytes = inRange('bufferBytes', options.bufferBytes ?? 32 << 20, 1, Infinity);
    this.#retryTimeoutMs = inRange('retryTimeout', options.retryTimeout ?? 90_000, 0, Infinity);
    this.#outbox = new Outbox(stream, settings.logger, bufferBytes);
    this.#link = new Link(settings, 'sending', { pingPauseMs: PING_PAUSE_MS, lifetimeMs: CONNECTION_LIFETIME_MS });
    const open = create(ProduceOpenSchema, {
      stream: streamRef(stream),
      writerId: randomBytes(16),
      packed: true,
      recordTimeout: durationFromMs(RECORD_TIMEOUT_MS),
    });
    const lingerMs = inRange('linger', options.linger ?? 20);
    this.#writer = { outbox: this.#outbox, open, lingerMs, patience: new Patience() };
  }

  /** Whether the records without a result have reached `bufferBytes`. */
  get isFull(): boolean {
    return this.#outbox.isFull;
  }

  /**
   * Queues a copy of a record, even if the producer is full. A loop that does not await its puts should await `ready`.
   *
   * The result resolves once the record is durable, or rejects with an `AnabranchError`. A wait for it ends the linger.
   * A failed record does not stop later ones, even those with its key. In a worker's handler, the record holds the
   * checkpoint until it is stored.
   *
   * It throws, and queues nothing, for a record of over 10 MiB or an invalid argument, after `close`, and at the exit.
   */
  put(partitionKey: string, data: Uint8Array | string, options?: { explicitHashKey?: bigint }): Promise<Stored> {
    if (this.#isClosed) throw closedError();
    if (isExiting) {
      if (!process.exitCode) process.exitCode = 1;
      throw new AnabranchError('Closed', 'an `exit` listener cannot send a record: put it in `beforeExit`, or earlier');
    }
    const result = this.#outbox.add(partitionKey, data, options?.explicitHashKey);
    if (!this.#isSending) void this.#send();
    return result;
  }

  /** Resolves once the producer is not full. That is how a throttled or unavailable stream slows its producer. */
  async ready(options?: { signal?: AbortSignal }): Promise<void> {
    if (this.isFull) await this.#outbox.waitForSpace(options?.signal);
    options?.signal?.throwIfAborted();
  }

  /**
   * Sends the queued records at once, and waits for their results. It rejects with the first failure since the last
   * flush, or with that of a record that it has waited for. The signal ends only the wait.
   */
  flush(options?: { signal?: AbortSignal }): Promise<void> {
    return this.#outbox.flush(options?.signal);
  }

  /**
   * Rejects further puts, flushes and disconnects. After `timeout` milliseconds, the remaining records fail with the
   * code `Closed`. It takes no signal, because the one that stops a service would also drop its buffer.
   */
  async close({ timeout }: { timeout?: number } = {}): Promise<void> {
    const stop = () => {
      this.#stopping.abort();
      this.#link[Symbol.dispose]();
    };
    if (timeout !== undefined) void sleep(inRange('timeout', timeout), this.#stopping.signal).then(stop);
    this.#isClosed = true;
    try {
      await this.flush();
    } finally {
      stop();
      this.#outbox.failures.writeLog();
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #send(): Promise<void> {
    const { signal } = this.#stopping;
    this.#isSending = true;
    for (let failures = 0; !this.#outbox.isEmpty;) {
      const call = new ProduceCall(this.#writer);
      const attempt = this.#link.attempt(
        (connection) => call.run(connection),
        () => this.#outbox.isEmpty,
      );
      const error = await attempt.then(() => undefined, toError);
      const isTemporary = error !== undefined && this.#link.isTemporary(error);
      call.conclude(error, isTemporary);
      const [retried] = call.retried.values();
      if (retried && !error) this.#link.reportRetry(retried);
      if (error && !isTemporary) this.#failAll(error);

      // After a permanent failure, this limits how often new records check whether its cause has ended.
      if (error ?? retried) await backOff(failures++, signal);
      else failures = 0;
      if (signal.aborted) this.#failAll(closedError());
      this.#expire();
    }
    this.#isSending = false;
  }

  #failAll(error: AnabranchError): void {
    for (const record of this.#outbox) this.#outbox.fail(record, error);
    this.#outbox.announce();
  }

  #expire(): void {
    const errors = new Map<AnabranchError | undefined, AnabranchError>();
    const timedOut = (cause?: AnabranchError) => new AnabranchError('TimedOut', `not acknowledged: ${String(cause)}`);
    for (const record of this.#outbox) {
      if (isTooLateToResend(record) || age(record.retry?.failingSince) > this.#retryTimeoutMs) {
        this.#outbox.fail(record, errors.getOrInsertComputed(record.retry?.cause, timedOut));
      }
    }
    this.#outbox.announce();
  }
}

function closedError(): AnabranchError {
  return new AnabranchError('Closed', 'the producer is closed');
}
