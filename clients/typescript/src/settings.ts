import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { ConnectionOptions } from 'node:tls';
import { type Credentials, type CredentialsProvider, Signer, variable } from './credentials.ts';
import { checkOptions } from './errors.ts';
import { outsideCalls } from './handler-call.ts';

const DEFAULT_ENDPOINT = 'http://127.0.0.1:4567';
const DEFAULT_SPELLINGS = /^http:\/\/(127\.0\.0\.1|localhost|\[::1\]):4567\/*$/i;
const ENDPOINT = /^(https?:\/\/)?([\w.-]+|\[[\w:.]+\])(:\d{1,5})?\/?$/;

export interface Logger {
  warn(message: string): void;
  error(message: string): void;
}

export interface ClientOptions {
  /** Default: `ANABRANCH_ENDPOINT`, or `http://127.0.0.1:4567` unless another variable names a cluster or a profile. */
  endpoints?: string | readonly string[] | undefined;
  /** A key, or a function such as a provider of the AWS SDK. Default: `AWS_ACCESS_KEY_ID` and so on. */
  credentials?: Credentials | CredentialsProvider | undefined;
  /** Default: `AWS_REGION`, `AWS_DEFAULT_REGION`, or `us-east-1`. */
  region?: string | undefined;
  /** Default: `ANABRANCH_CA_FILE`, `AWS_CA_BUNDLE`, or the authorities of Node.js. */
  caFile?: string | undefined;
  /** The name to verify. Default: `ANABRANCH_TLS_SERVER_NAME`, or the endpoint's host. */
  tlsServerName?: string | undefined;
  /** More options of `tls.connect`, such as a client certificate. Its `ca` replaces the CA file. */
  tls?: ConnectionOptions | undefined;
  /** With `false`, calls over TLS carry the secret key itself instead of a signature. Default: `true`. */
  alwaysSign?: boolean | undefined;
  /** Default: `console`. */
  logger?: Logger | undefined;
}

const OPTIONS = [
  'endpoints',
  'credentials',
  'region',
  'caFile',
  'tlsServerName',
  'tls',
  'alwaysSign',
  'logger',
] as const;

/** The options of a client, checked and with their defaults. */
export class Settings {
  readonly endpoints: readonly URL[];
  readonly signer: Signer;
  readonly logger: Logger;
  readonly alwaysSign: boolean;
  readonly tlsServerName: string | undefined;
  readonly #tls: ConnectionOptions;
  readonly #caFile: string | undefined;
  #authorities: string[] | undefined;

  constructor(options: ClientOptions) {
    checkOptions('Client', options, OPTIONS);
    const listed = options.endpoints ?? variable('ANABRANCH_ENDPOINT') ?? defaultEndpoint();
    const words = [listed]
      .flat()
      .join()
      .split(',')
      .map((word) => word.trim())
      .filter(Boolean);
    this.endpoints = (words.length > 0 ? words : ['']).map(parseEndpoint);
    const region = options.region ?? variable('AWS_REGION') ?? variable('AWS_DEFAULT_REGION') ?? 'us-east-1';
    this.signer = new Signer(region, options.credentials);
    const logger = options.logger ?? console;
    this.logger = {
      warn: (message) => outsideCalls(() => logger.warn(message)),
      error: (message) => outsideCalls(() => logger.error(message)),
    };
    this.alwaysSign = options.alwaysSign ?? true;
    this.tlsServerName = options.tlsServerName ?? variable('ANABRANCH_TLS_SERVER_NAME');
    this.#tls = options.tls ?? {};
    if (!this.#tls.ca && this.endpoints.some((endpoint) => endpoint.protocol === 'https:')) {
      this.#caFile = options.caFile ?? variable('ANABRANCH_CA_FILE') ?? variable('AWS_CA_BUNDLE');
      this.tlsOptions();
    }
  }

  /** The CA file may have new authorities. While it is being replaced, the earlier ones apply. */
  tlsOptions(): ConnectionOptions {
    try {
      if (this.#caFile !== undefined) this.#authorities = readAuthorities(this.#caFile);
    } catch (cause) {
      const message = `the CA file ${this.#caFile} must be a readable file of PEM certificates in UTF-8`;
      if (!this.#authorities) throw new TypeError(message, { cause });
    }
    return { ca: this.#authorities, ...this.#tls };
  }
}

function readAuthorities(path: string): string[] {
  const text = readFileSync(path, 'utf8').replace(/\s*\n\s*/g, '\n');
  const certificates = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (!certificates) throw new Error('no certificate found');
  return certificates.map((certificate) => new X509Certificate(certificate).toString());
}

function parseEndpoint(text: string): URL {
  const url = ENDPOINT.test(text) && URL.parse(text.includes('://') ? text : `http://${text}`);
  if (!url) throw new TypeError(`the endpoint "${text}" must be a URL such as https://node-1:4568`);
  return url;
}

/** Fails if a variable shows that the program is meant for a different cluster. */
function defaultEndpoint(): string {
  const urlName = variable('AWS_ENDPOINT_URL_KINESIS') ? 'AWS_ENDPOINT_URL_KINESIS' : 'AWS_ENDPOINT_URL';
  const isIgnored = variable('AWS_IGNORE_CONFIGURED_ENDPOINT_URLS')?.toLowerCase() === 'true';
  const hasOtherUrl = !isIgnored && !DEFAULT_SPELLINGS.test(variable(urlName) ?? DEFAULT_ENDPOINT);
  const conflict = variable('ANABRANCH_PROFILE') ? 'ANABRANCH_PROFILE' : hasOtherUrl && urlName;
  if (!conflict) return DEFAULT_ENDPOINT;
  const remedy = 'set ANABRANCH_ENDPOINT, or the endpoints of the Client';
  throw new TypeError(`the library would use ${DEFAULT_ENDPOINT} despite ${conflict}=${variable(conflict)}: ${remedy}`);
}
