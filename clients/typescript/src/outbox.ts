import { Change, keepAlive, now } from './clock.ts';
import { AnabranchError } from './errors.ts';
import { exitChecks } from './exit.ts';
import { Failures } from './failures.ts';
import { HandlerCall } from './handler-call.ts';
import { Packer } from './packing.ts';
import { PutResult, type StoredRange } from './put-result.ts';
import type { Logger } from './settings.ts';

export const BATCH_RECORDS = 1000;
/** Only results show that a link moves, so a larger batch would hide a stall for longer. */
export const BATCH_BYTES = 128 << 10;
const RECORD_OVERHEAD_BYTES = 400;

/** A producer's records without a result, in order. While it has any, the process stays alive. */
export class Outbox {
  readonly failures: Failures;
  /** For the task that sends the records. */
  readonly work = new Change();
  /** The records that the current call has yet to send, and when the first began to linger. */
  readonly unsent = { first: undefined as PutResult | undefined, count: 0, bytes: 0, since: 0 };
  /** The records below this number do not wait for a full batch. */
  urgentBelow = 0;
  /** Those below this one wait only while others are in flight, so that batches still form. */
  awaitedBelow = 0;

  readonly #stream: string;
  readonly #logger: Logger;
  readonly #bufferBytes: number;
  readonly #packer = new Packer();
  readonly #space = new Change();
  /** In the order of their ends. */
  readonly #flushes = new Set<{ end: number; done: Change }>();
  #oldest: PutResult | undefined;
  #newest: PutResult | undefined;
  #nextNumber = 1;
  #bytes = 0;
  #alive: Disposable | undefined;

  constructor(stream: string, logger: Logger, bufferBytes: number) {
    this.failures = new Failures(stream, logger);
    this.#stream = stream;
    this.#logger = logger;
    this.#bufferBytes = bufferBytes;
  }

  get isEmpty(): boolean {
    return !this.#oldest;
  }

  get isFull(): boolean {
    return this.#bytes >= this.#bufferBytes;
  }

  get hasFullBatch(): boolean {
    return this.unsent.count >= BATCH_RECORDS || this.unsent.bytes >= BATCH_BYTES;
  }

  get settledBelow(): number {
    return this.#oldest?.number ?? this.#nextNumber;
  }

  /** The caller may settle the record that it has got. */
  *[Symbol.iterator](): Generator<PutResult> {
    for (let record = this.#oldest, next; record; record = next) {
      next = record.next;
      yield record;
    }
  }

  add(key: string, data: Uint8Array | string, hashKey: bigint | undefined): PutResult {
    const record = new PutResult(this, this.#nextNumber);
    this.#packer.pack(record, record.number, key, data, hashKey);
    this.#nextNumber++;
    this.#bytes += record.size + RECORD_OVERHEAD_BYTES;
    record.call = HandlerCall.notePut(this);
    if (!record.call) this.failures.noteCaller(record.number);

    record.previous = this.#newest;
    if (this.#newest) this.#newest.next = record;
    this.#newest = record;
    this.#oldest ??= record;
    if (!this.#alive) {
      this.#alive = keepAlive();
      exitChecks.add(this.#checkAtExit);
    }

    const hadFullBatch = this.hasFullBatch;
    this.#queue(record);
    if (this.unsent.count === 1) this.unsent.since = now();
    if (this.unsent.count === 1 || hadFullBatch !== this.hasFullBatch) this.work.notify();
    return record;
  }

  /** Prepares a new call, which sends every record. */
  rewind(): void {
    if (this.unsent.first !== this.#oldest) this.unsent.since = -Infinity;
    Object.assign(this.unsent, { first: undefined, count: 0, bytes: 0 });
    for (const record of this) this.#queue(record);
  }

  /** Removes the first unsent record from those. */
  markSent(record: PutResult): void {
    this.unsent.first = record.next;
    this.unsent.count--;
    this.unsent.bytes -= record.size;
  }

  endLinger(): void {
    this.urgentBelow = this.#nextNumber;
    this.work.notify();
  }

  noteWait(record: PutResult): void {
    if (record.error) {
      this.failures.take(record.number);
      record.call?.take(record);
    }
    this.awaitedBelow = Math.max(this.awaitedBelow, record.number + 1);
    this.work.notify();
  }

  /** Also resolves once the signal is aborted. */
  async waitForSpace(signal?: AbortSignal): Promise<void> {
    while (this.isFull && !signal?.aborted) {
      this.endLinger();
      await this.#space.wait(Infinity, signal);
    }
  }

  async flush(signal?: AbortSignal): Promise<void> {
    const call = HandlerCall.current();
    const flush = { end: this.#nextNumber, done: new Change() };
    const error = await this.failures.flush(flush.end, async () => {
      if (this.isEmpty) return;
      this.endLinger();
      this.#flushes.add(flush);
      await flush.done.wait(Infinity, signal);
      this.#flushes.delete(flush);
      if (this.settledBelow < flush.end) signal?.throwIfAborted();
    });
    const failure = call?.takeAll(this, flush.end) ?? error;
    if (failure) throw failure;
  }

  store(record: PutResult, range: StoredRange, index: number): void {
    record.settle(range, index);
    this.#remove(record);
  }

  fail(record: PutResult, error: AnabranchError): void {
    if (record.retry?.unknownSince !== undefined) {
      const message = `${error.message} (the record's outcome is unknown)`;
      error = new AnabranchError(error.code, message, { status: error.status, mayBeStored: true });
    }
    record.error = error;
    // A worker reports the failures of its handler's puts.
    this.failures.record(record.number, error, record.isAwaited || record.call !== undefined);
    record.settle();
    this.#remove(record);
  }

  /** Must follow `store` and `fail`, once for any number of records. */
  announce(): void {
    for (const flush of this.#flushes) {
      if (flush.end > this.settledBelow) break;
      flush.done.notify();
    }
    if (!this.isFull) this.#space.notify();
    if (this.isEmpty) {
      this.#alive?.[Symbol.dispose]();
      this.#alive = undefined;
      exitChecks.delete(this.#checkAtExit);
    }
    this.work.notify();
  }

  #queue(record: PutResult): void {
    this.unsent.first ??= record;
    this.unsent.count++;
    this.unsent.bytes += record.size;
  }

  #remove(record: PutResult): void {
    if (record === this.unsent.first) this.markSent(record);
    const { previous, next } = record;
    if (previous) previous.next = next;
    else this.#oldest = next;
    if (next) next.previous = previous;
    else this.#newest = previous;
    record.previous = record.next = undefined;
    this.#bytes -= record.size + RECORD_OVERHEAD_BYTES;
    record.call?.settle(record);
  }

  readonly #checkAtExit = (): boolean => {
    const count = [...this].length;
    this.#logger.error(`records for ${this.#stream} have no result at the exit: ${count}; close the producer first`);
    return true;
  };
}
