// Shows the bytes of a record as JSON, text or hex.

import { html } from '../view.js';

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?|[{}[\],:]|[^\s{}[\],:"]+/g;
const INDENT_MAX = 32;

/** @param {string} base64 */
export function decode(base64) {
  const text = atob(base64);
  return new Uint8Array(text.length).map((_, index) => text.charCodeAt(index));
}

/** @param {Uint8Array} bytes */
export const encode = bytes => btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(''));

/** The text of `bytes`, or null if they are binary. @param {Uint8Array} bytes @param {boolean} isCut */
export function textOf(bytes, isCut) {
  if (bytes.some(byte => byte < 9)) return null;
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes, { stream: isCut });
  } catch {
    return null;
  }
}

/** @param {string} text @param {boolean} isCut */
export function isJson(text, isCut) {
  if (isCut) return /^\s*(\{\s*"|\[\s*[[{"])/.test(text);
  try {
    return typeof JSON.parse(text) === 'object';
  } catch {
    return false;
  }
}

/** Indents and colours the tokens as they are. Parsing would round large numbers. @param {string} text */
export function prettyJson(text) {
  let depth = 0;
  const line = () => `\n${'  '.repeat(Math.max(0, Math.min(depth, INDENT_MAX)))}`;
  return (text.match(JSON_TOKEN) ?? []).map((token, index, tokens) => {
    const [before, after] = [tokens[index - 1], tokens[index + 1]];
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    if (token === '{' || token === '[') return after === '}' || after === ']' ? token : token + line();
    if (token === '}' || token === ']') return before === '{' || before === '[' ? token : line() + token;
    if (token === ',' || token === ':') return token + (token === ',' ? line() : ' ');
    return html`<span class=${after === ':' ? 'member' : token[0] === '"' ? 'string' : 'literal'}>${token}</span>`;
  });
}

/** @param {Uint8Array} bytes */
export const hexOf = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join(' ');

/** @param {Uint8Array} bytes @param {number} width The bytes per line. */
export function hexDump(bytes, width) {
  return Array.from({ length: Math.ceil(bytes.length / width) }, (_, line) => {
    const row = bytes.subarray(line * width, (line + 1) * width);
    const text = String.fromCharCode(...row.map(byte => (byte >= 32 && byte < 127 ? byte : 46)));
    return `${(line * width).toString(16).padStart(4, '0')}  ${hexOf(row).padEnd(width * 3)} ${text}`;
  }).join('\n');
}
