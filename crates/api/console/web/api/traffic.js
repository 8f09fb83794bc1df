// Turns the sums per minute of GetTraffic into rates per second.

/**
 * The last minute is incomplete, so its rate also covers the minute before it.
 * @param {number[] | undefined} sums @param {number} now @param {number} minutes
 */
export function rates(sums, now, minutes) {
  if (!sums) return Array(minutes).fill(0);
  const [previous, current] = sums.slice(-2);
  const elapsed = (now % 60_000) / 1000;
  const latest = previous ? (previous + current) / (60 + elapsed) : current / Math.max(elapsed, 5);
  return [...sums.slice(0, -1).map(sum => sum / 60), latest];
}

/** @param {number[] | undefined} sums @param {number} now */
export const currentRate = (sums, now) => rates(sums?.slice(-2), now, 2)[1];

/**
 * A stream may be named like a member of `Object`.
 * @param {Traffic} traffic @param {string} stream @returns {Series}
 */
export const seriesOf = ({ streams }, stream) => (Object.hasOwn(streams, stream) ? streams[stream] : {});
