import { AsyncLocalStorage } from 'node:async_hooks';
import type { AnabranchError } from './errors.ts';
import type { Outbox } from './outbox.ts';
import type { PutResult } from './put-result.ts';

const calls = new AsyncLocalStorage<{ call: HandlerCall } | undefined>();

/** Runs other code of the application. It would otherwise inherit the async context of some call. */
export function outsideCalls<Result>(run: () => Result): Result {
  return calls.run(undefined, run);
}

/** What the calls of one worker's handler share. */
export interface HandlerPuts {
  /** The producers that may still have their records. */
  readonly outboxes: Set<Outbox>;
  readonly running: HandlerCall | undefined;
  /** Ends the worker. */
  fail(call: HandlerCall, error: unknown): void;
  /** Ends it without another checkpoint, because the handler has left work behind that puts records. */
  failLatePut(): void;
}

/** One call of a worker's handler. Its puts hold the checkpoint until they are stored. */
export class HandlerCall {
  readonly shardId: string;
  /** The sequence numbers of its records. */
  readonly first: string;
  readonly last: string;
  hasFailed = false;
  readonly #puts: HandlerPuts;
  #isRunning = true;
  #hasPut = false;
  #pending = 0;
  /** Its failed records, without those whose error it has taken. */
  #failed: Set<PutResult> | undefined;
  /** Its records that have a `catch` callback. */
  #caught: Set<PutResult> | undefined;

  constructor(puts: HandlerPuts, shardId: string, first: string, last: string) {
    this.#puts = puts;
    this.shardId = shardId;
    this.first = first;
    this.last = last;
  }

  /** The call that has started the running code, unless a checkpoint may have passed it. */
  static current(): HandlerCall | undefined {
    const call = calls.getStore()?.call;
    // A connection's callbacks have the context of the call that opened it, but work for the running one.
    return call?.isFinished ? call.#puts.running : call;
  }

  /** Notes a put, and returns the call whose checkpoint it holds. */
  static notePut(outbox: Outbox): HandlerCall | undefined {
    const origin = calls.getStore()?.call;
    if (!origin) return undefined;
    const call = origin.isFinished ? origin.#puts.running : origin;
    if (!call) {
      origin.#puts.failLatePut();
      return undefined;
    }
    call.#puts.outboxes.add(outbox);
    call.#hasPut = true;
    call.#pending++;
    return call;
  }

  /** Whether a checkpoint may pass it. */
  get isFinished(): boolean {
    return !this.#isRunning && this.#pending === 0 && !this.hasFailed;
  }

  run<Input>(handler: (input: Input) => unknown, input: Input): unknown {
    // A new async context costs more than all other work for a record. So a call takes over that of one without puts.
    const slot = calls.getStore();
    if (slot && slot.call.#puts === this.#puts && !slot.call.#hasPut) slot.call = this;
    else calls.enterWith({ call: this });
    return handler(input);
  }

  /** Notes that the handler has succeeded. */
  end(): void {
    this.#isRunning = false;
    if (this.#failed) for (const record of this.#failed) this.#fail(record.error);
  }

  settle(record: PutResult): void {
    this.#pending--;
    if (this.#caught?.delete(record) || !record.error) return;
    // A function that the handler has started, and has not awaited, cannot take a failure for it.
    if (!this.#isRunning) this.#fail(record.error);
    else if (!record.isAwaited) (this.#failed ??= new Set()).add(record);
  }

  take(record: PutResult): void {
    this.#failed?.delete(record);
  }

  /** Takes the failures that a flush has waited for, and returns the first. */
  takeAll(outbox: Outbox, end: number): AnabranchError | undefined {
    const taken = [...(this.#failed ?? [])].filter((record) => record.outbox === outbox && record.number < end);
    for (const record of taken) this.take(record);
    return taken[0]?.error;
  }

  /** Leaves a record's failure to a callback, which may outlast the handler. The checkpoint waits for that. */
  holdFor<Value>(record: PutResult, handled: Promise<Value>): Promise<Value> {
    if (this.isFinished) return handled;
    (this.#caught ??= new Set()).add(record);
    this.#pending++;
    const checked = handled.catch((error: unknown) => {
      if (!this.#isRunning) this.#fail(error);
      throw error;
    });
    return checked.finally(() => this.#pending--);
  }

  #fail(error: unknown): void {
    this.hasFailed = true;
    this.#puts.fail(this, error);
  }
}
