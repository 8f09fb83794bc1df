// Decides what needs attention.

import { queueLag } from './api/attachments.js';
import { knownLag, timeLeftOf } from './api/consumers.js';
import { currentRate, seriesOf } from './api/traffic.js';
import { bytes, duration, plural, rate } from './format.js';
import { consumerHref, href } from './router.js';

export const LAG_WARNING_MILLIS = 60_000;
const FREE_BYTES_WARNING = 2 ** 30;

/** @param {Group} group */
export const groupName = ({ id }) => (id ? `Group ${id}` : 'Catalog');

/** A replica remembers its last leader, so the votes decide. @param {Group} group @returns {[Tone, string]} */
export function groupState({ replicas, leader, failure }) {
  const voters = replicas.filter(replica => replica.state === 'voter');
  const live = voters.filter(replica => !replica.down);
  if (live.length * 2 <= voters.length) return ['bad', 'No majority'];
  if (failure) return ['bad', 'Replica failed'];
  if (!live.some(replica => replica.node === leader)) return ['warn', 'No leader'];
  return live.length < voters.length ? ['warn', 'Degraded'] : ['good', 'Healthy'];
}

/** @param {Status} status @returns {Finding[]} */
export function clusterFindings({ node, ready, reasons, nodes, groups, repairs, faults = [], slow = [] }) {
  /** @type {Finding[]} */
  const findings = [];
  /** @type {(tone: Tone, title: string, detail: string) => void} */
  const add = (tone, title, detail) => findings.push({ tone, title, detail, href: href('cluster') });
  if (!ready) add('bad', `Node ${node} is not ready`, reasons.join('. '));
  for (const { id, down, state, free_bytes: free } of nodes) {
    if (state === 'lost') add('bad', `Node ${id} has lost its data`, 'The cluster replaces its replicas.');
    else if (down) add('bad', `Node ${id} is down`, `It does not respond to node ${node}.`);
    else if (free !== null && free < FREE_BYTES_WARNING) {
      add('warn', `Node ${id} is almost full`, `It rejects puts after ${bytes(free)} more.`);
    }
  }
  for (const group of groups) {
    const [tone, state] = groupState(group);
    if (tone !== 'good' && state !== 'Degraded') {
      add(tone, `${groupName(group)}: ${state.toLowerCase()}`, group.failure ?? 'It cannot serve reads or writes.');
    }
  }
  if (faults.length) add('bad', `The cluster has ${plural(faults.length, 'fault')}`, faults[0]);
  if (slow.length) add('warn', 'A path or a disk is slow', slow[0]);
  if (repairs.length) add('warn', `${plural(repairs.length, 'repair')} needed or in progress`, repairs[0]);
  return findings;
}

/** @param {Traffic} traffic @returns {Finding[]} */
export function trafficFindings({ streams, now }) {
  return Object.entries(streams).flatMap(([stream, series]) => {
    const [writes, reads] = [series.throttledWrites, series.throttledReads].map(sums => currentRate(sums, now));
    if (!writes && !reads) return [];
    const detail = writes ? `Shards reject records at ${rate(writes)}.` : `Shards reject reads at ${rate(reads)}.`;
    return [{ tone: 'warn', title: `${stream} is throttled`, detail, href: href(`streams/${stream}`) }];
  });
}

/** @param {Consumer[]} consumers @returns {Finding[]} */
export function consumerFindings(consumers) {
  return consumers.flatMap(consumer => {
    const lag = knownLag(consumer.progress?.shards ?? []);
    const left = consumer.progress ? timeLeftOf(consumer.progress) : null;
    const workers = plural(consumer.progress?.workers.length ?? 0, 'worker');
    const loss = left === null ? '' : ` Without progress, it loses records within ${duration(left)}.`;
    const lost = consumer.progress?.gaps?.length ? ' It may already have lost some.' : '';
    return lag < LAG_WARNING_MILLIS ? [] : [{
      tone: left !== null && left < (consumer.progress?.retentionMillis ?? 0) / 2 ? 'bad' : 'warn',
      title: `${consumer.name} is ${consumer.lag === null ? 'at least ' : ''}${duration(lag)} behind`,
      detail: `It reads ${consumer.stream} with ${workers}.${loss}${lost}`,
      href: consumerHref(consumer),
    }];
  });
}

/** @param {Listed<Queue>} queue @returns {Finding[]} */
export function queueFindings({ id, name, stream, counts, visibilitySeconds = 0 }) {
  /** @type {Finding[]} */
  const findings = [];
  /** @type {(title: string, detail: string) => void} */
  const add = (title, detail) => findings.push({ tone: 'warn', title, detail, href: href(`queues/${id}`) });
  if (counts?.deadLetters) {
    add(`${name} has ${plural(counts.deadLetters, 'dead letter')}`, 'Dead letters expire like other records.');
  }
  // A worker may use its whole timeout.
  if (counts && queueLag(counts) > visibilitySeconds * 1000 + LAG_WARNING_MILLIS) {
    const detail = `This queue of ${stream} has ${plural(counts.inFlight, 'record')} in flight.`;
    add(`${name} is ${duration(queueLag(counts))} behind`, detail);
  }
  return findings;
}

/** @param {Listed<Channel>} channel @returns {[Tone, string]} */
export function channelState({ counts, freshnessSeconds = 0 }) {
  if (!counts) return ['plain', 'Unknown'];
  if (counts.isFailing) return ['bad', 'Failing'];
  if (counts.lagMillis > freshnessSeconds * 1000 + LAG_WARNING_MILLIS) return ['warn', 'Lagging'];
  return counts.expiredUntil === null ? ['good', 'Healthy'] : ['warn', 'Incomplete'];
}

/** @param {Listed<Channel>} channel @param {Traffic} [traffic] @returns {Finding[]} */
export function channelFindings(channel, traffic) {
  const { id, name, stream, bucket, counts, deadLetterUrl } = channel;
  const [[tone, state], link] = [channelState(channel), href(`channels/${id}`)];
  if (counts && tone !== 'good') {
    const detail = state === 'Incomplete' ? `Records of ${stream} may have expired undelivered or become corrupt.`
      : `Bucket ${bucket} is ${duration(counts.lagMillis)} behind ${stream}.`;
    return [{ tone, title: `${name} is ${state.toLowerCase()}`, detail, href: link }];
  }
  const sums = (traffic && seriesOf(traffic, stream).deadLetters) ?? [];
  // The stream's samples can be those of an earlier channel.
  const recent = Math.min(sums.reduce((sum, one) => sum + one, 0), counts?.deadLetters ?? 0);
  if (!recent) return [];
  const title = `${name} has written ${plural(recent, 'dead letter')} in the last ${sums.length} minutes`;
  return [{ tone: 'info', title, detail: `See ${deadLetterUrl}`, href: link }];
}
