// The cluster at a glance: health, traffic, lag and what needs attention.

import { describeAll } from '../api/attachments.js';
import { call, getStatus } from '../api/client.js';
import { listConsumers } from '../api/consumers.js';
import { count, plural } from '../format.js';
import { channelFindings, consumerFindings, nodeFindings, queueFindings, trafficFindings } from '../health.js';
import { changed, consumerHref } from '../router.js';
import { Welcome } from '../stream/welcome.js';
import { TrafficCharts, trafficStats, useTraffic } from '../ui/chart.js';
import { Findings, healthStat, useHealth } from '../ui/findings.js';
import { usePoll } from '../ui/hooks.js';
import { Card, Page, Stats } from '../ui/parts.js';
import { Empty, Loading, Notice, Stale, when } from '../ui/states.js';
import { table } from '../ui/table.js';
import { html } from '../view.js';
import { NoConsumers, consumerColumns } from './consumers.js';

const FINDINGS_MAX = 6;
const CONSUMERS_MAX = 5;
const TONES_BY_URGENCY = ['bad', 'warn', 'info'];

/**
 * @param {{ status: Polled<Status>, traffic: Polled<Traffic>, consumers: Polled<Consumer[]>, params: Params }} props
 */
function Attention({ status, traffic, consumers, params }) {
  const health = useHealth();
  const queues = usePoll(() => describeAll('Queue'), []);
  const channels = usePoll(() => describeAll('Channel'), []);
  const findings = [
    ...(status.data ? nodeFindings(status.data) : []),
    ...(traffic.data ? trafficFindings(traffic.data) : []),
    ...consumerFindings(consumers.data ?? []),
    ...(channels.data ?? []).flatMap(channel => channelFindings(channel, traffic.data)),
    ...(queues.data ?? []).flatMap(queueFindings),
  ].sort((a, b) => TONES_BY_URGENCY.indexOf(a.tone) - TONES_BY_URGENCY.indexOf(b.tone));
  const polls = Object.entries({ health, nodes: status, throttling: traffic, consumers, queues, channels });
  const unknown = polls.filter(([, poll]) => poll.error).map(([name]) => name);
  const unmeasured = consumers.data?.filter(({ lag }) => lag === null).length;
  if (unmeasured && !consumers.error) unknown.push(`the lag of ${plural(unmeasured, 'consumer')}`);
  for (const [noun, { data, error }] of Object.entries({ queue: queues, channel: channels })) {
    const uncounted = data?.filter(({ counts }) => !counts).length;
    if (uncounted && !error) unknown.push(plural(uncounted, noun));
  }
  if (!health.data?.findings.length && !findings.length && !unknown.length) {
    return polls.some(([, poll]) => !poll.data) ? html`<${Loading} />` : html`
      <${Empty} icon="good" tone="good" title="Nothing needs attention">
        <p>The cluster is healthy, no stream is throttled, and no consumer, queue or channel is known to be behind.</p>
      <//>`;
  }
  const shown = params.findings === 'all' ? findings : findings.slice(0, FINDINGS_MAX);
  return html`${unknown.length > 0 && html`<${Notice} tone="info">Could not check ${unknown.join(' or ')}.<//>`}
    <${Findings} findings=${shown} />
    ${shown.length < findings.length && html`<footer>
      <a href=${changed({ findings: 'all' })}>and ${count(findings.length - shown.length)} more</a>
    </footer>`}`;
}

/** @param {{ params: Params }} props */
export function Overview({ params }) {
  const streams = usePoll(() => call('ListStreams'), []);
  const status = usePoll(getStatus, []);
  const traffic = useTraffic(params);
  const consumers = usePoll(listConsumers, []);
  const health = useHealth();
  const isDescribed = streams.data?.every(stream => stream.shards !== null);
  const shards = isDescribed ? streams.data?.reduce((sum, stream) => sum + (stream.shards ?? 0), 0) : undefined;
  const columns = consumerColumns(consumers.data ?? []).filter(({ title }) => /Name|Stream|Lag/.test(title));
  const stats = [
    healthStat(health, status),
    ['Streams', count(streams.data?.length), shards !== undefined && plural(shards, 'open shard')],
    ...trafficStats(traffic.data),
  ];
  const attention = html`<${Card} title="Needs attention">
    <${Attention} status=${status} traffic=${traffic} consumers=${consumers} params=${params} />
  <//>`;
  const isUrgent = Boolean(health.data?.findings.length);
  return html`<${Page} title="Overview">
    <${Stale} polls=${[streams, health, status, traffic, consumers]} />
    <${Stats} items=${stats} />
    ${isUrgent && attention}
    ${streams.data?.length === 0 ? html`<${Welcome} />` : html`
      <${TrafficCharts} traffic=${traffic} params=${params} />
      <div class="columns">
        <${Card} title="Consumers that lag most" actions=${html`<a href="#/consumers">All consumers</a>`}>
          ${when(consumers, all => (all.length
            ? table(columns, all.slice(0, CONSUMERS_MAX), consumerHref)
            : html`<${NoConsumers} />`))}
        <//>
        ${!isUrgent && attention}
      </div>`}
  <//>`;
}
