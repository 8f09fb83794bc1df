import { timestampDate } from '@bufbuild/protobuf/wkt';
import { Backlog } from './backlog.ts';
import { age, backOff, every, keepAlive, now } from './clock.ts';
import type { Connection } from './connection.ts';
import { Delivery, type Handler } from './delivery.ts';
import { AnabranchError, toError } from './errors.ts';
import { EventReader } from './event-reader.ts';
import { ConsumerGroups } from './generated/anabranch/v1/consumer_groups_pb.ts';
import { Keeper } from './keeper.ts';
import { Link } from './link.ts';
import { lookUp } from './sockets.ts';
import type { WorkerSettings } from './worker-settings.ts';

/** A recovery or a delayed join can also end a membership early, but not this often in a row. */
const EVICTIONS_MAX = 3;
const MINUTE_MS = 60_000;
const STOP_NOTICE_MS = 10_000;

/** One run of a worker. It keeps the worker in its group until it is stopped. */
export class Membership {
  readonly #settings: WorkerSettings;
  readonly #keeper: Keeper;
  readonly #reader: EventReader;
  readonly #delivery: Delivery;
  readonly #takesBatches: boolean;
  readonly #stopping = new AbortController();
  /** Ends the current Consume call. */
  #ending = new AbortController();
  #expiryCheckedAt = -Infinity;
  #stoppedAt: number | undefined;

  constructor(settings: WorkerSettings, handler: Handler) {
    this.#settings = settings;
    this.#keeper = new Keeper(settings.client, settings.maxCallMs);
    this.#reader = new EventReader(settings, this.#keeper);
    this.#delivery = new Delivery(settings, this.#keeper, handler, () => this.stop());
    this.#takesBatches = handler.takesBatches;
  }

  stop(): void {
    this.#stoppedAt ??= now();
    this.#stopping.abort();
    this.#ending.abort();
  }

  async run(): Promise<void> {
    using _alive = keepAlive();
    // A worker that leaves a frozen node has no time for a slow lookup.
    for (const endpoint of this.#settings.client.endpoints) lookUp(endpoint).catch(() => undefined);
    using _notices = every(STOP_NOTICE_MS, () => this.#reportSlowStop());
    const keeping = new AbortController();
    const rounds = this.#keeper.run(keeping.signal);

    const failure = await this.#stayJoined().then(() => undefined, toError);
    await this.#keeper.awaitPuts();
    keeping.abort();
    const closeFailure = await this.#keeper.close().then(() => undefined, toError);
    await rounds;
    if (this.#delivery.failure) throw this.#delivery.failure.error;
    if (failure) throw failure;
    if (closeFailure) {
      const message = `the last checkpoint has failed, so some records will repeat: ${closeFailure.message}`;
      throw new AnabranchError(closeFailure.code, message, closeFailure);
    }
  }

  #reportSlowStop(): void {
    const subject = this.#delivery.running
      ? 'the current call of the handler'
      : this.#keeper.awaitsPuts && "the handler's puts";
    if (subject && age(this.#stoppedAt) > STOP_NOTICE_MS / 2)
      this.#settings.client.logger.warn(`the stop waits for ${subject}`);
  }

  async #stayJoined(): Promise<void> {
    const { signal } = this.#stopping;
    using events = new Link(this.#settings.client, 'joining');
    for (let failures = 1, evictions = 0; !signal.aborted; await backOff(failures++, signal)) {
      const joinedAt = now();
      this.#keeper.link.follow(events);
      let error = await events.attempt((connection) => this.#consume(connection)).then(() => undefined, toError);
      if (!error) return;
      if (age(joinedAt) > MINUTE_MS) [failures, evictions] = [1, 0];

      if (error.status !== 'Aborted') {
        if (!events.isTemporary(error) || error.code === 'LimitExceededException') throw error;
        continue;
      }
      if (age(this.#keeper.renewedAt) < this.#keeper.leaseMs) {
        const cause = `another worker has joined with the same name "${this.#settings.request.workerName}"`;
        error = new AnabranchError('DuplicateWorkerName', `${cause}: give each running worker its own name`);
        if (++evictions === EVICTIONS_MAX) throw error;
      }
      events.reportRetry(error);
    }
  }

  /** Resolves only at a stop. */
  async #consume(connection: Connection): Promise<void> {
    const ending = (this.#ending = new AbortController());
    const { signal } = ending;
    let reading;
    try {
      // A new membership continues at the checkpoints.
      await this.#keeper.awaitPuts(signal);
      signal.throwIfAborted();
      await this.#keeper.dropLeases(signal);
      this.#keeper.renewedAt = now();

      const backlog = new Backlog(this.#settings.maxRecords, this.#settings.maxWaitMs, this.#takesBatches);
      reading = this.#reader.run(connection, backlog, ending);
      while (!signal.aborted) {
        await (this.#reader.mayHaveExpired ? this.#reportExpiry() : this.#delivery.step(backlog, signal));
      }
    } catch (error) {
      ending.abort(error);
    }
    await reading;
    this.#keeper.isJoined = false;
    if (!this.#stopping.signal.aborted) throw signal.reason;
  }

  /** Consume passes over expired records silently. A worker also runs without the right to describe its group. */
  async #reportExpiry(): Promise<void> {
    this.#reader.mayHaveExpired = false;
    if (age(this.#expiryCheckedAt) < MINUTE_MS) return;
    this.#expiryCheckedAt = now();
    const {
      request: { group },
      client,
    } = this.#settings;
    const described = await this.#keeper
      .call((connection, options) => connection.stub(ConsumerGroups).describeConsumerGroup({ group }, options))
      .catch((error: unknown) => client.logger.warn(`cannot check for expired records: ${String(error)}`));
    for (const { shardId, end } of described?.gaps ?? []) {
      if (!this.#delivery.failure) await this.#delivery.reportExpiry({ shardId, until: timestampDate(end!) });
    }
  }
}
