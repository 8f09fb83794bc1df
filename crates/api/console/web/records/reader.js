// Reads many shards as one sequence, in order of arrival, and continues in the children of closed shards.

import { call } from '../api/client.js';

/** The limit of ReadRecords. The shards of a wider stream take turns. */
const SHARDS_PER_CALL = 128;
const RECORDS_PER_CALL = 200;
const PREVIEW_BYTES = 300;

/**
 * @typedef {object} Lane One shard.
 * @property {Cursor} cursor
 * @property {StreamRecord[]} held Records that wait for earlier ones of other shards.
 * @property {number} until The arrival time up to which the shard is read.
 * @property {number} turn
 * @property {'behind' | 'tip' | 'ended'} state
 * @property {string | null} error
 */

/** Children have higher ids than their parents. @param {StreamRecord} a @param {StreamRecord} b */
export function byArrival(a, b) {
  const bySequence = () => Number(BigInt(a.sequence) - BigInt(b.sequence));
  return a.time - b.time || a.shard - b.shard || bySequence() || (a.part ?? 0) - (b.part ?? 0);
}

/** A sequence number contains its shard. @param {string} sequence */
export const shardOf = sequence => Number((BigInt(sequence) >> 4n) & 0xffff_ffffn);

export class Reader {
  /** @type {Map<number, Lane>} */
  #lanes = new Map();
  #turn = 0;
  #request;
  #followsChildren;
  scanned = 0;
  matched = 0;
  /** The matches that were left out to keep up. */
  skipped = 0;

  /**
   * @param {{ stream: string, key?: string, text?: string }} filter @param {number[]} shards
   * @param {Start} start From `newest`, each read returns only its last records, so that the reader keeps up.
   * @param {boolean} followsChildren
   */
  constructor(filter, shards, start, followsChildren) {
    this.#followsChildren = followsChildren;
    this.#request = { ...filter, dataBytes: PREVIEW_BYTES, keepLast: start === 'newest' };
    for (const shard of shards) this.#add(shard, start);
  }

  /** @param {number} shard @param {Start} start */
  #add(shard, start) {
    if (this.#lanes.has(shard)) return;
    this.#lanes.set(shard, { cursor: { shard, start }, held: [], until: 0, turn: 0, state: 'behind', error: null });
  }

  /** The shards that have more records now. A failed one does not hold up the others. */
  get behind() {
    return [...this.#lanes.values()].filter(lane => lane.state === 'behind' && !lane.error);
  }

  get errors() {
    return [...this.#lanes].flatMap(([shard, { error }]) => (error ? [`Shard ${shard}: ${error}`] : []));
  }

  /** Makes one call, and returns the records that are next in order. After an error, it can be called again. */
  async read() {
    const lanes = [...this.#lanes.values()];
    const due = lanes.filter(lane => lane.state !== 'ended' && !lane.held.length)
      .sort((a, b) => a.turn - b.turn).slice(0, SHARDS_PER_CALL);
    const limit = Math.min(100, Math.max(4, Math.ceil(RECORDS_PER_CALL / due.length)));
    const cursors = due.map(lane => lane.cursor);
    const slices = await call('ReadRecords', { ...this.#request, limit, cursors, gunzip: true });
    this.#turn++;
    slices.forEach(({ cursor, records, until, isAtTip, children, error, scanned, matched }, index) => {
      const lane = due[index];
      const state = children.length ? 'ended' : isAtTip ? 'tip' : 'behind';
      // Shards with a backlog get more turns than idle ones.
      const turn = this.#turn + (state === 'behind' ? 0 : lanes.length / SHARDS_PER_CALL);
      if (lane.cursor.start !== 'newest') this.skipped += matched - records.length;
      Object.assign(lane, { cursor, held: records, until: until ?? lane.until, turn, state, error });
      for (const child of this.#followsChildren ? children : []) this.#add(child, 'oldest');
      this.scanned += scanned;
      this.matched += matched;
    });
    const behind = this.#request.keepLast ? [] : this.behind;
    const horizon = behind.reduce((least, lane) => Math.min(least, lane.until), Infinity);
    // A shard's clock can step back with a new leader, so its records are released by position.
    const ready = (/** @type {Lane} */ { held, until }) =>
      (until <= horizon ? held.length : held.findLastIndex(record => record.time <= horizon) + 1);
    return lanes.flatMap(lane => lane.held.splice(0, ready(lane))).sort(byArrival);
  }
}
