import { type Channel, Connection } from './connection.ts';
import { callError } from './errors.ts';
import { Health } from './generated/grpc/health/v1/health_pb.ts';
import { type ClientOptions, Settings } from './settings.ts';

const PROBE_MS = 5000;

/** Specifies where to connect, and as whom. It holds no connection. The constructor throws for an invalid setting. */
export class Client {
  /** @internal */
  readonly settings: Settings;

  constructor(options: ClientOptions = {}) {
    this.settings = new Settings(options);
  }

  /**
   * Connects the generated stubs to the first endpoint that responds within 5 s. The channel stays with that endpoint,
   * and retries no call.
   */
  async connect({ signal }: { signal?: AbortSignal } = {}): Promise<Channel> {
    const causes = [];
    for (const endpoint of this.settings.endpoints) {
      const connection = new Connection(this.settings, endpoint, { keepsAlive: true });
      const limit = AbortSignal.timeout(PROBE_MS);
      try {
        await connection.stub(Health).check({}, { signal: signal ? AbortSignal.any([signal, limit]) : limit });
        return connection;
      } catch (error) {
        connection.close();
        signal?.throwIfAborted();
        causes.push(`${endpoint.origin}: ${String(error)}`);
      }
    }
    throw callError('Unavailable', `no endpoint responds: ${causes.join('; ')}`);
  }
}

/** @internal */
export function settingsOf(client: Client = new Client()): Settings {
  if (!(client instanceof Client)) throw new TypeError('the option `client` must be a Client: use new Client({ … })');
  return client.settings;
}
