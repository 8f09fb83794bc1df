import type { AnabranchError } from './errors.ts';
import type { HandlerCall } from './handler-call.ts';
import type { Outbox } from './outbox.ts';
import { COUNTER_STEP, type Packed } from './packing.ts';

const NO_BYTES = new Uint8Array();

/** The location of a durable record. */
export interface Stored {
  readonly shardId: string;
  /** In decimal. It has too many digits for a `number`, so compare it as a `BigInt`. */
  readonly sequenceNumber: string;
}

/** Records that were stored one after the other. */
export interface StoredRange {
  readonly shardId: string;
  readonly firstSequenceNumber: string;
}

/** The state of a record that a call has left without a result. */
interface Retry {
  cause?: AnabranchError;
  /** When it was first sent with an unknown outcome. */
  unknownSince?: number;
  failingSince?: number | undefined;
}

/**
 * A record in a producer, and the promise of its result.
 *
 * It creates a native promise only on demand. A native one cannot tell whether the program waits for it, and most
 * results are never read.
 */
export class PutResult implements Promise<Stored>, Packed {
  readonly outbox: Outbox;
  readonly number: number;
  slab: Uint8Array = NO_BYTES;
  start = 0;
  end = 0;
  size = 0;
  /** The neighbours among the records without a result. */
  previous: PutResult | undefined;
  next: PutResult | undefined;
  retry: Retry | undefined;
  /** The call of a worker's handler that has put it. */
  call: HandlerCall | undefined;
  error: AnabranchError | undefined;
  #range: StoredRange | undefined;
  #index = 0;
  #native: PromiseWithResolvers<Stored> | undefined;

  constructor(outbox: Outbox, number: number) {
    this.outbox = outbox;
    this.number = number;
  }

  get [Symbol.toStringTag](): string {
    return 'PutResult';
  }

  /** Whether the program has asked for the result. A failure then is the business of a native promise. */
  get isAwaited(): boolean {
    return this.#native !== undefined;
  }

  then<Value = Stored, Fallback = never>(
    onStored?: ((stored: Stored) => Value | PromiseLike<Value>) | null,
    onFailed?: ((reason: unknown) => Fallback | PromiseLike<Fallback>) | null,
  ): Promise<Value | Fallback> {
    if (!this.#native) {
      this.#native = Promise.withResolvers();
      if (this.#range ?? this.error) this.#publish();
      this.outbox.noteWait(this);
    }
    return this.#native.promise.then(onStored, onFailed);
  }

  catch<Fallback = never>(
    onFailed?: ((reason: unknown) => Fallback | PromiseLike<Fallback>) | null,
  ): Promise<Stored | Fallback> {
    const handled = this.then(undefined, onFailed);
    return this.call?.holdFor(this, handled) ?? handled;
  }

  finally(onSettled?: (() => void) | null): Promise<Stored> {
    return this.then().finally(onSettled);
  }

  /** Gives a record that waits for a retry memory of its own, so that it does not keep that of its neighbours. */
  detach(): void {
    if (this.end - this.start === this.slab.length) return;
    this.slab = new Uint8Array(this.slab.subarray(this.start, this.end));
    this.start = 0;
    this.end = this.slab.length;
  }

  /** Takes the range and the place in it, or nothing after `error` was set. */
  settle(range?: StoredRange, index = 0): void {
    this.#range = range;
    this.#index = index;
    this.slab = NO_BYTES;
    this.#publish();
  }

  #publish(): void {
    if (!this.#native) return;
    if (!this.#range) return this.#native.reject(this.error);
    const sequenceNumber = BigInt(this.#range.firstSequenceNumber) + BigInt(this.#index) * COUNTER_STEP;
    this.#native.resolve({ shardId: this.#range.shardId, sequenceNumber: sequenceNumber.toString() });
  }
}
