import { AsyncLocalStorage } from 'node:async_hooks';
import { now, sleep } from './clock.ts';
import type { AnabranchError } from './errors.ts';
import { exitChecks } from './exit.ts';
import type { Logger } from './settings.ts';

const LOG_INTERVAL_MS = 1000;
const UNTAKEN_MAX = 1 << 20;

/** Waits for the records below the number `end`. */
interface Flush {
  readonly end: number;
  error: AnabranchError | undefined;
}

/** For each producer, the first record that an async function has put since its last flush. */
const callers = new AsyncLocalStorage<ReadonlyMap<symbol, { first: number | undefined }>>();

/** Brings each failed record of a producer to the log, and to a flush or else to the exit code. */
export class Failures {
  readonly #stream: string;
  readonly #logger: Logger;
  readonly #key = Symbol();
  /** Only those without a failure. */
  readonly #flushes = new Set<Flush>();
  /** The first failure that no flush has returned. */
  #unreported: AnabranchError | undefined;
  /** The failure with the highest number. */
  #newest: { number: number; error: AnabranchError } | undefined;
  /** The numbers of the failed records that the program has not heard of, and the highest one that did not fit. */
  readonly #untaken = new Set<number>();
  #overflow = 0;
  #unlogged: { count: number; first: AnabranchError } | undefined;
  #quietUntil = 0;

  constructor(stream: string, logger: Logger) {
    this.#stream = stream;
    this.#logger = logger;
  }

  /** Notes who puts a record, so that the flush of another caller cannot hide its failure. */
  noteCaller(number: number): void {
    const known = callers.getStore();
    if (known?.get(this.#key)?.first !== undefined) return;
    const unflushed = [...(known ?? [])].filter(([, puts]) => puts.first !== undefined);
    callers.enterWith(new Map(unflushed).set(this.#key, { first: number }));
  }

  record(number: number, error: AnabranchError, isTaken: boolean): void {
    this.#unreported ??= error;
    if (number > (this.#newest?.number ?? 0)) this.#newest = { number, error };
    for (const flush of this.#flushes) {
      if (number < flush.end && this.#flushes.delete(flush)) flush.error = error;
    }
    if (!isTaken && this.#untaken.size < UNTAKEN_MAX) this.#untaken.add(number);
    else if (!isTaken) this.#overflow = Math.max(this.#overflow, number);

    if (!this.#unlogged) void sleep(this.#quietUntil - now()).then(() => this.writeLog());
    (this.#unlogged ??= { count: 0, first: error }).count++;
    exitChecks.add(this.#checkAtExit);
  }

  take(number: number): void {
    this.#untaken.delete(number);
    this.#retireCheck();
  }

  /** Runs `wait`, which ends once the records below `end` have results, and returns the error of that flush. */
  async flush(end: number, wait: () => Promise<void>): Promise<AnabranchError | undefined> {
    const own = callers.getStore()?.get(this.#key) ?? { first: undefined };
    const { first } = own;
    own.first = undefined;
    const flush: Flush = { end, error: this.#unreported };
    // Another caller's flush may have returned the failure of this caller's record.
    if (this.#newest && this.#newest.number >= (first ?? Infinity)) flush.error ??= this.#newest.error;
    if (!flush.error) this.#flushes.add(flush);
    try {
      await wait();
    } catch (reason) {
      own.first = first;
      throw reason;
    } finally {
      this.#flushes.delete(flush);
    }
    if (flush.error) this.#report(end);
    return flush.error;
  }

  /** Joins the failures of one second in one line. */
  writeLog(): void {
    if (!this.#unlogged) return;
    const { count, first } = this.#unlogged;
    this.#unlogged = undefined;
    this.#quietUntil = now() + LOG_INTERVAL_MS;
    this.#retireCheck();
    this.#logger.error(`records for ${this.#stream} have failed: ${count}, the first with ${String(first)}`);
  }

  #report(end: number): void {
    // A record that was put after the flush began still needs a flush of its own.
    if (this.#newest && this.#newest.number < end) this.#unreported = undefined;
    else this.#unreported &&= this.#newest?.error;
    for (const number of this.#untaken) if (number < end) this.#untaken.delete(number);
    if (this.#overflow < end) this.#overflow = 0;
    this.#retireCheck();
  }

  get #hasUntaken(): boolean {
    return this.#untaken.size > 0 || this.#overflow > 0;
  }

  #retireCheck(): void {
    if (!this.#hasUntaken && !this.#unlogged) exitChecks.delete(this.#checkAtExit);
  }

  readonly #checkAtExit = (): boolean => {
    this.writeLog();
    if (this.#hasUntaken) {
      const remedy = 'await each put, or flush or close the producer';
      this.#logger.error(`the program fails, because it has ignored failed records for ${this.#stream}: ${remedy}`);
    }
    return this.#hasUntaken;
  };
}
