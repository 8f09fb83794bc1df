// Numbers and times as text. An unknown value is a dash.

const UNKNOWN = '–';
const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
const ROUNDED = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** @typedef {number | null | undefined} Known */

/** @param {Known} value */
export const count = value => value?.toLocaleString('en') ?? UNKNOWN;

/** @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`;

/** @param {number} value */
export const rate = value =>
  `${value > 0 && value < 0.1 ? '<0.1' : COMPACT.format(Number(value.toFixed(1)))}/s`;

/** @param {Known} value */
export function bytes(value) {
  if (typeof value !== 'number') return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value * 1.024)) / 10));
  return `${ROUNDED.format(power ? value / 1024 ** power : Math.ceil(value))} ${UNITS[power]}`;
}

/** @param {number} value */
export const byteRate = value => `${bytes(value)}/s`;

/** @param {Known} perMille */
export const percent = perMille => (typeof perMille === 'number' ? `${Math.round(perMille / 10)}%` : UNKNOWN);

/** @param {Known} millis */
export function duration(millis) {
  if (typeof millis !== 'number') return UNKNOWN;
  if (millis < 1000) return `${millis} ms`;
  const [seconds, hours] = [millis / 1000, millis / 3_600_000];
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (hours < 2) return `${Math.round(seconds / 60)} min`;
  return hours < 48 ? `${Math.round(hours)} h` : `${ROUNDED.format(hours / 24)} days`;
}

/** The local time as `YYYY-MM-DDTHH:MM:SS.mmm`. @param {number} millis */
export function localTime(millis) {
  return new Date(millis - new Date(millis).getTimezoneOffset() * 60_000).toISOString().slice(0, -1);
}

/** The local offset from UTC at that time, as in `+01:00`. @param {number} millis */
export function zone(millis) {
  const minutes = -new Date(millis).getTimezoneOffset();
  return (minutes < 0 ? '-' : '+') + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}

/** @param {number} millis */
export const dateTime = millis => localTime(millis).slice(0, 19).replace('T', ' ') + zone(millis);

/** @param {number} millis @param {5 | 8 | 12} length For minutes, seconds or milliseconds. */
export const clock = (millis, length) => localTime(millis).slice(11, 11 + length);

/** Turns `ON_DEMAND` into `On demand`. @param {string} name */
export const label = name => name[0].toUpperCase() + name.slice(1).toLowerCase().replaceAll('_', ' ');

/** @param {number} id */
export const shardId = id => `shardId-${String(id).padStart(12, '0')}`;

/** The position of a hash key, from 0 to 1. @param {string} key */
export const keyShare = key => Number(key) / 2 ** 128;

/** @param {Shard} shard */
export const keyRange = ({ start, end }) =>
  `${[start, end].map(key => Number((keyShare(key) * 100).toFixed(2))).join('–')}%`;
