// The geometry of the shard map. Each shard is a channel, and a reshard joins it to the channels of its children.
//
// Neither axis is linear. Each reshard gets a column, however close in time, and narrow shards get extra height.

/** Older reshards are omitted until no more shards than this remain. */
const CHANNELS_MAX = 300;
const COLUMN_PIXELS_MIN = 38;
/** The share of the height that is divided equally instead of by hash keys. */
const EQUAL_SHARE = 0.6;

/** @typedef {{ left: number, right: number, top: number, bottom: number }} Box */
/** @typedef {Box & { shard: Shard, from: bigint, to: bigint, inflows: string[] }} Channel */

/** Maps hash keys to heights. @param {bigint[]} edges @param {Box} box */
function keyScale(edges, { top, bottom }) {
  const sorted = [...new Set(edges)].sort((a, b) => (a < b ? -1 : 1));
  const [low, span] = [sorted[0], Number(sorted[sorted.length - 1] - sorted[0])];
  return (/** @type {bigint} */ key) => {
    const next = Math.max(1, sorted.findIndex(edge => edge >= key));
    const rank = next - Number(sorted[next] - key) / Number(sorted[next] - sorted[next - 1]);
    const share = (EQUAL_SHARE * rank) / (sorted.length - 1) + ((1 - EQUAL_SHARE) * Number(key - low)) / span;
    return top + share * (bottom - top);
  };
}

/** The band through which the hash keys that two channels share flow. @param {Channel} parent @param {Channel} child */
function inflow(parent, child) {
  const shared = [parent.from > child.from ? parent.from : child.from, parent.to < child.to ? parent.to : child.to];
  const [[a, b], [c, d]] = [parent, child].map(channel => shared.map(key => heightIn(channel, key)));
  // The overlap of half a pixel hides the seams.
  const [left, right, middle] = [parent.right - 0.5, child.left + 0.5, (parent.right + child.left) / 2];
  return `M${left} ${a}C${middle} ${a} ${middle} ${c} ${right} ${c}V${d}C${middle} ${d} ${middle} ${b} ${left} ${b}z`;
}

/** @param {Channel} channel @param {bigint} key */
export const heightIn = ({ from, to, top, bottom }, key) =>
  top + ((bottom - top) * Number(key - from)) / Number(to - from);

/**
 * Lays out the open shards of `page`, and their ancestors, in `box`.
 * @param {Shard[]} shards @param {Shard[]} page Sorted by hash key. @param {Box} box
 */
export function layOut(shards, page, box) {
  const [low, high] = [BigInt(page[0].start), BigInt(page[page.length - 1].end) + 1n];
  let spans = shards.flatMap(shard => {
    const [start, end] = [BigInt(shard.start), BigInt(shard.end) + 1n];
    return start < high && end > low ? [{ shard, from: start > low ? start : low, to: end < high ? end : high }] : [];
  });
  const all = [...new Set(spans.map(({ shard }) => shard.opened))].sort((a, b) => a - b);
  const times = all.slice(-Math.max(2, Math.floor((box.right - box.left) / COLUMN_PIXELS_MIN) - 1));
  const visible = () => spans.filter(({ shard }) => !shard.closed || shard.closed > times[0]);
  while (times.length > 1 && visible().length > CHANNELS_MAX) times.shift();
  spans = visible();

  // The present gets a wider column.
  const column = (box.right - box.left) / (times.length + 0.4);
  const x = (/** @type {number} */ time) => box.left + column * Math.max(0, times.findLastIndex(one => one <= time));
  const y = keyScale(spans.flatMap(({ from, to }) => [from, to]), box);
  const bend = Math.min(48, column * 0.38);
  /** @type {Map<number, Channel>} */
  const channels = new Map(spans.map(({ shard, from, to }) => {
    const bank = Math.min(30, (y(to) - y(from)) * 0.21);
    const left = shard.opened > times[0] ? x(shard.opened) + bend : box.left;
    const right = shard.closed ? x(shard.closed) - bend : box.right;
    return [shard.id, { shard, from, to, left, right, top: y(from) + bank, bottom: y(to) - bank, inflows: [] }];
  }));
  for (const child of channels.values()) {
    child.inflows = child.shard.parents.flatMap(id => channels.get(id) ?? []).map(parent => inflow(parent, child));
  }
  return {
    channels: [...channels.values()],
    times: times.map(time => ({ time, x: x(time) })),
    keys: [0n, 1n, 2n, 3n, 4n].map(nth => low + ((high - low) * nth) / 4n).map(key => ({ key, y: y(key) })),
    column,
    omitted: all.length - times.length,
  };
}
