import type { LookupAddress } from 'node:dns';
import dns from 'node:dns/promises';
import net from 'node:net';
import tls from 'node:tls';
import { getSystemErrorMap } from 'node:util';
import { sleep } from './clock.ts';
import type { Settings } from './settings.ts';

const SLOW_LOOKUP_MS = 300;
/** OpenSSL's codes for a certificate from an unknown authority. */
const UNTRUSTED = /SELF_SIGNED|^UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)/;

const hosts = new Map<string, { known?: LookupAddress[]; running?: Promise<LookupAddress[]> | undefined }>();

function hostOf(endpoint: URL): string {
  return endpoint.hostname.replace(/^\[|\]$/g, '');
}

/**
 * A lookup can take longer than a lease. So it outlasts the attempt that began it, and the previous addresses apply
 * while it is slow.
 */
export function lookUp(endpoint: URL): Promise<LookupAddress[]> {
  const host = hosts.getOrInsert(hostOf(endpoint), {});
  const { known } = host;
  host.running ??= dns
    .lookup(hostOf(endpoint), { all: true })
    .then((addresses) => (host.known = addresses))
    .finally(() => (host.running = undefined));
  return known ? Promise.race([host.running, sleep(SLOW_LOOKUP_MS).then(() => known)]) : host.running;
}

export function openSocket(settings: Settings, endpoint: URL): net.Socket {
  const isSecure = endpoint.protocol === 'https:';
  const lookup: net.LookupFunction = (_host, _options, done) => {
    lookUp(endpoint).then(
      (addresses) => done(null, addresses),
      (error: unknown) => done(error as Error, []),
    );
  };
  const host = hostOf(endpoint);
  const target = { host, port: Number(endpoint.port || (isSecure ? 443 : 80)), lookup, autoSelectFamily: true };
  if (!isSecure) return net.connect(target);

  const name = settings.tlsServerName ?? host;
  return tls.connect({
    ...target,
    ALPNProtocols: ['h2'],
    // TLS does not allow an address as the name of a server.
    servername: net.isIP(name) ? '' : name,
    checkServerIdentity: (_host, certificate) => tls.checkServerIdentity(name, certificate),
    ...settings.tlsOptions(),
  });
}

/** Adds the system's words to a code such as ECONNREFUSED. A host with several addresses has an error for each. */
export function describeSocketError(error: NodeJS.ErrnoException): string {
  if (error instanceof AggregateError) return (error.errors as Error[]).map(describeSocketError).join(', ');
  if (UNTRUSTED.test(error.code ?? '')) {
    return `the node's certificate is not trusted (${error.code}): give its CA in caFile or ANABRANCH_CA_FILE`;
  }
  const words = getSystemErrorMap().get(error.errno ?? 0)?.[1];
  return words ? `${error.message} (${words})` : error.message;
}
