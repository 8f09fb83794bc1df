import { createHmac, hash } from 'node:crypto';
import { now } from './clock.ts';
import { callError } from './errors.ts';

/** How long the result of a provider is used if it has no expiration. */
const CACHE_MS = 10_000;
const RENEWAL_MARGIN_MS = 300_000;

/** An access key, in the form of the AWS SDK. Only a temporary one has a session token. */
export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
  readonly expiration?: Date | undefined;
}

export type CredentialsProvider = () => Credentials | Promise<Credentials>;

/** A variable that was filled from a file can have its byte order mark and line end. An empty one is not set. */
export function variable(name: string): string | undefined {
  const value = process.env[name]?.trim();
  return value === '' ? undefined : value;
}

function checked(given: Partial<Credentials> = {}): Credentials {
  if ('AccessKeyId' in given) throw new TypeError('credentials need the fields accessKeyId and secretAccessKey');
  const [accessKeyId, secretAccessKey] = [given.accessKeyId?.trim() ?? '', given.secretAccessKey?.trim() ?? ''];
  const sessionToken = given.sessionToken?.trim() ?? '';
  if (!accessKeyId !== !secretAccessKey) {
    throw new TypeError('credentials need both keys: pass or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY');
  }
  if (/[^!-~]/.test(accessKeyId + sessionToken)) {
    throw new TypeError('the access key and the session token must be printable ASCII without spaces');
  }
  return { accessKeyId, secretAccessKey, sessionToken, expiration: given.expiration };
}

/** Authenticates calls. It caches the result of a provider, because those of the AWS SDK leave that to their client. */
export class Signer {
  readonly #region: string;
  readonly #source: Credentials | CredentialsProvider;
  #cached: { keys: Promise<Credentials>; until: number } | undefined;

  constructor(region: string, source: Credentials | CredentialsProvider | undefined) {
    this.#region = region;
    source ??= {
      accessKeyId: variable('AWS_ACCESS_KEY_ID') ?? '',
      secretAccessKey: variable('AWS_SECRET_ACCESS_KEY') ?? '',
      sessionToken: variable('AWS_SESSION_TOKEN'),
    };
    this.#source = typeof source === 'function' ? source : checked(source);
  }

  get canRenew(): boolean {
    return typeof this.#source === 'function';
  }

  forget(): void {
    this.#cached = undefined;
  }

  async headers(host: string, path: string, isBasic: boolean): Promise<Record<string, string>> {
    const keys = await this.#keys();
    if (!keys.accessKeyId) return {};
    // With a permanent key, a token is a leftover of an earlier session.
    const token = keys.accessKeyId.startsWith('ASIA') && { 'x-amz-security-token': keys.sessionToken ?? '' };
    if (isBasic) {
      const pair = Buffer.from(`${keys.accessKeyId}:${keys.secretAccessKey}`);
      return { ...token, authorization: `Basic ${pair.toString('base64')}` };
    }

    // AWS Signature Version 4, without the body. The headers are in the order of their names.
    const date = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
    const headers = { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD', 'x-amz-date': date, ...token };
    const signed = Object.entries({ host, ...headers });
    const names = signed.map(([name]) => name).join(';');
    const request = ['POST', path, '', ...signed.map((header) => header.join(':')), '', names, 'UNSIGNED-PAYLOAD'];
    const scope = `${date.slice(0, 8)}/${this.#region}/kinesis/aws4_request`;
    const text = ['AWS4-HMAC-SHA256', date, scope, hash('sha256', request.join('\n'))].join('\n');
    let digest = Buffer.from(`AWS4${keys.secretAccessKey}`);
    for (const part of [...scope.split('/'), text]) {
      digest = createHmac('sha256', digest).update(part).digest();
    }
    const proof = `SignedHeaders=${names}, Signature=${digest.toString('hex')}`;
    return { ...headers, authorization: `AWS4-HMAC-SHA256 Credential=${keys.accessKeyId}/${scope}, ${proof}` };
  }

  async #keys(): Promise<Credentials> {
    if (typeof this.#source !== 'function') return this.#source;
    if (this.#cached && now() < this.#cached.until) return this.#cached.keys;

    const keys = Promise.try(this.#source)
      .then(checked)
      .catch((error: unknown) => {
        this.forget();
        throw callError('Unavailable', `the credentials function failed: ${String(error)}`);
      });
    this.#cached = { keys, until: now() + CACHE_MS };
    const { expiration } = await keys;
    // The time counts from the result, because a function may take longer than that.
    const left = expiration && expiration.getTime() - Date.now();
    this.#cached = {
      keys,
      until: now() + (left === undefined ? CACHE_MS : Math.max(left - RENEWAL_MARGIN_MS, left / 2)),
    };
    return keys;
  }
}
