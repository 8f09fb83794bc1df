import { Connection, type ConnectionOptions } from './connection.ts';
import { type AnabranchError, type Status, toError } from './errors.ts';
import type { Settings } from './settings.ts';

/** A proxy ends a call with the last two. */
const TEMPORARY = new Set<Status | undefined>([
  'Unavailable',
  'Internal',
  'DeadlineExceeded',
  'ResourceExhausted',
  'Unknown',
  'Canceled',
]);

/** One connection at a time. It moves to the next endpoint after a temporary failure. */
export class Link implements Disposable {
  readonly #settings: Settings;
  readonly #activity: string;
  readonly #connections: Connection[];
  #moves = 0;
  #isClosed = false;

  constructor(settings: Settings, activity: string, options: ConnectionOptions = {}) {
    this.#settings = settings;
    this.#activity = activity;
    this.#connections = settings.endpoints.map((endpoint) => new Connection(settings, endpoint, options));
  }

  get #current(): Connection {
    return this.#connections[this.#moves % this.#connections.length]!;
  }

  /** Takes the other link's endpoint, unless this one is connected. */
  follow(other: Link): void {
    if (!this.#current.isOpen) this.#moves = other.#moves;
  }

  isTemporary(error: AnabranchError): boolean {
    return TEMPORARY.has(error.status) || (error.code === 'ExpiredTokenException' && this.#settings.signer.canRenew);
  }

  /** Lends the connection to `call`. It fails with an `AnabranchError`. The failure of an idle call is not logged. */
  async attempt<Result>(call: (connection: Connection) => Promise<Result>, isIdle?: () => boolean): Promise<Result> {
    const moves = this.#moves;
    try {
      return await call(this.#current);
    } catch (reason) {
      const error = toError(reason);
      if (error.code === 'ExpiredTokenException') this.#settings.signer.forget();
      // Concurrent calls fail together, and move the link once.
      if (this.isTemporary(error) && moves === this.#moves && !this.#isClosed) {
        if (!isIdle?.()) this.reportRetry(error);
        this.#current.reset();
        this.#moves++;
      }
      throw error;
    }
  }

  reportRetry(error: AnabranchError): void {
    this.#settings.logger.warn(`${this.#activity} again: ${this.#current.endpoint.origin}: ${String(error)}`);
  }

  /** Ends the open calls, and fails later ones. */
  [Symbol.dispose](): void {
    this.#isClosed = true;
    for (const connection of this.#connections) connection.close();
  }
}

export function streamRef(stream: string): { by: { case: 'arn' | 'name'; value: string } } {
  if (typeof stream !== 'string') throw new TypeError(`the stream must be a name or an ARN, not ${String(stream)}`);
  return { by: { case: stream.startsWith('arn:') ? 'arn' : 'name', value: stream } };
}
