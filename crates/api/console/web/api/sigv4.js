// AWS Signature Version 4, with WebCrypto.

/** @param {string} text */
const utf8 = text => new TextEncoder().encode(text);
/** @param {ArrayBuffer} buffer */
const hex = buffer => Array.from(new Uint8Array(buffer), byte => byte.toString(16).padStart(2, '0')).join('');
/** @param {string} text */
const sha256 = async text => hex(await crypto.subtle.digest('SHA-256', utf8(text)));
/** @param {CryptoKey} key @param {string} text */
const hmac = (key, text) => crypto.subtle.sign('HMAC', key, utf8(text));
/** No script can export the key. @param {BufferSource} raw */
const hmacKey = raw => crypto.subtle.importKey('raw', raw, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
/** @param {number} time */
const basicDate = time => new Date(time).toISOString().replace(/[-:]|\.\d+/g, '');

/** @param {number} time @param {string} region @param {string} service */
export const scopeOf = (time, region, service) => `${basicDate(time).slice(0, 8)}/${region}/${service}/aws4_request`;

/** @param {string} secret @param {string} scope */
export async function signingKey(secret, scope) {
  let key = await hmacKey(utf8(`AWS4${secret}`));
  for (const part of scope.split('/')) key = await hmacKey(await hmac(key, part));
  return key;
}

/**
 * Returns the headers of a signed request.
 * @param {{ method?: string, path?: string, target: string, body: string, time: number, scope: string }} request
 * @param {Session} session Without keys, the signature only has the right form, which is enough for `anabranch dev`.
 */
export async function sign({ method = 'POST', path = '/', target, body, time, scope }, { accessKey, token, keys }) {
  const date = basicDate(time);
  const headers = { 'x-amz-date': date, ...(token && { 'x-amz-security-token': token }), 'x-amz-target': target };
  const signed = Object.entries({ host: location.host, ...headers });
  const names = signed.map(([name]) => name).join(';');
  let signature = '0'.repeat(64);
  if (keys[scope]) {
    const lines = signed.map(([name, value]) => `${name}:${value}`);
    const canonical = [method, path, '', ...lines, '', names, await sha256(body)].join('\n');
    signature = hex(await hmac(keys[scope], ['AWS4-HMAC-SHA256', date, scope, await sha256(canonical)].join('\n')));
  }
  const authorization = `AWS4-HMAC-SHA256 Credential=${accessKey}/${scope}, SignedHeaders=${names}, Signature=`;
  return { ...headers, authorization: authorization + signature };
}
