// The login. The browser keeps only signing keys that expire with their day, and never the secret.

import { ROOT, SERVICES, call, connection, now } from './client.js';
import { scopeOf, signingKey } from './sigv4.js';

const SESSION_MILLIS = 12 * 3_600_000;
const logouts = new BroadcastChannel('logout');
logouts.onmessage = () => location.reload();

/**
 * Runs one request on the store that carries a login across reloads and tabs. Only IndexedDB can hold a key without
 * exporting it. If it is unavailable, the login lasts until the next reload.
 * @param {(store: IDBObjectStore) => IDBRequest} request
 * @returns {Promise<any>}
 */
function stored(request) {
  return new Promise((resolve, reject) => {
    // One proxy can serve several clusters.
    const open = indexedDB.open(`anabranch-console${ROOT.pathname.slice(0, -1)}`);
    open.onupgradeneeded = () => open.result.createObjectStore('login');
    open.onerror = reject;
    open.onsuccess = () => {
      const transaction = open.result.transaction('login', 'readwrite');
      const done = request(transaction.objectStore('login'));
      transaction.oncomplete = () => resolve(done.result);
      transaction.onabort = reject;
      open.result.close();
    };
  }).catch(() => undefined);
}

/** Continues an earlier login. Returns whether there is one. */
export async function resume() {
  /** @type {Session | undefined} */
  const session = await stored(store => store.get('session'));
  const isValid = session && session.expires > now() && scopeOf(now(), connection.region, 'console') in session.keys;
  if (isValid) connection.session = session;
  else await stored(store => store.clear());
  return Boolean(isValid);
}

/** @param {string} accessKey @param {string} secret @param {string} token */
export async function logIn(accessKey, secret, token) {
  /** @type {Session} */
  const session = { accessKey, token, user: '', expires: now() + SESSION_MILLIS, keys: {} };
  for (const time of [now(), session.expires]) {
    for (const scope of SERVICES.map(service => scopeOf(time, connection.region, service))) {
      session.keys[scope] = await signingKey(secret, scope);
    }
  }
  const arn = await call('GetCallerIdentity', {}, session);
  connection.session = { ...session, user: arn.slice(arn.indexOf('/') + 1) };
  await stored(store => store.put(connection.session, 'session'));
}

/** Every tab reloads, which discards the keys and all data in memory. */
export async function logOut() {
  await stored(store => store.clear());
  logouts.postMessage(null);
  location.reload();
}
