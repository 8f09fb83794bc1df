// The first tab of a stream: the shard map, the selected shard, traffic and settings.

import { call, kinesis } from '../api/client.js';
import { byteRate, bytes, count, dateTime, duration, plural } from '../format.js';
import { AttachmentLinks } from '../pages/attachments.js';
import { changed } from '../router.js';
import { TrafficCharts, trafficStats, useTraffic } from '../ui/chart.js';
import { useChanges, usePoll } from '../ui/hooks.js';
import { Card, Facts, Stats, badge } from '../ui/parts.js';
import { Stale, when } from '../ui/states.js';
import { Pager } from '../ui/table.js';
import { html, useMemo } from '../view.js';
import { LoadLegend, ShardMap } from './map.js';
import { ShardPanel } from './panel.js';

/** The open shards on one page of the map. */
const PAGE_SHARDS = 24;

/** @param {{ stream: string, summary?: Summary, shards: Shard[], load: Polled<Load[]>, params: Params }} props */
function Explorer({ stream, summary, shards, load, params }) {
  const open = useMemo(
    () => shards.filter(shard => !shard.closed).sort((a, b) => (BigInt(a.start) < BigInt(b.start) ? -1 : 1)), [shards]);
  const loads = useMemo(() => new Map(load.data?.map(one => [one.shard, one])), [load.data]);
  // The default is the busiest shard at the first measurement. It does not jump with the load afterwards.
  const busiest = useMemo(() => load.data?.[0]?.perMille && load.data[0].shard, [Boolean(load.data), open.length]);
  const selected = shards.find(({ id }) => String(id) === params.shard)
    ?? open.find(({ id }) => id === busiest) ?? open[0];
  if (!selected) return null;
  const index = open.findIndex(shard => BigInt(shard.end) >= BigInt(selected.start));
  const first = index - (index % PAGE_SHARDS);
  const isUnmeasured = load.error || load.data?.length === 0;
  const note = isUnmeasured
    ? load.error?.message ?? 'Load is not measured while shard limits are off or leaders do not respond.'
    : 'Hash keys from top to bottom, reshards from left to right';
  const canReshard = summary?.StreamModeDetails.StreamMode === 'PROVISIONED';
  return html`<div class="explorer">
    <${Card} title="Shard map" note=${note} actions=${!isUnmeasured && html`<${LoadLegend} />`}>
      <${ShardMap} shards=${shards} page=${open.slice(first, first + PAGE_SHARDS)} loads=${loads}
        selected=${selected} />
      <${Pager} first=${first} size=${PAGE_SHARDS} total=${open.length}
        link=${(/** @type {number} */ to) => changed({ shard: open[to].id })} />
    <//>
    <${ShardPanel} stream=${stream} shard=${selected} shards=${shards} loads=${loads}
      neighbours=${[open[index - 1], open[index + 1]].filter(Boolean)} canReshard=${canReshard} />
  </div>`;
}

/** @param {{ stream: string }} props */
function ShardLimits({ stream }) {
  const { data, error } = usePoll(() => call('GetLimits', { stream }), [], 15_000);
  if (!data) return error && 'Unknown';
  if (typeof data === 'string') return data === 'off' ? 'Off for this stream' : "The nodes' default";
  return html`<p>Write ${byteRate(data.writeBytes)}, ${plural(data.writeRecords, 'record')}/s</p>
    <p>Read ${byteRate(data.readBytes)}, ${plural(data.readCalls, 'call')}/s</p>
    <p>Read ${byteRate(data.consumerReadBytes)} per fan-out consumer or consumer group</p>`;
}

/** @param {{ summary: Summary }} props */
function StreamSettings({ summary }) {
  /** @type {Polled<{ Tags: { Key: string, Value?: string }[] }>} */
  const tags = usePoll(() => kinesis('ListTagsForResource', { ResourceARN: summary.StreamARN }), [], 60_000);
  const badges = tags.data?.Tags.map(({ Key, Value }) => badge('plain', Value ? `${Key} = ${Value}` : Key));
  return html`<${Card} title="Settings"><${Facts} style="tiles" items=${{
    Created: dateTime(summary.StreamCreationTimestamp * 1000),
    Encryption: summary.EncryptionType === 'KMS' ? 'On' : 'Off',
    'Largest record': bytes(summary.MaxRecordSizeInKiB * 1024),
    'Enhanced fan-out': plural(summary.ConsumerCount, 'consumer'),
    Distribution: summary.RecordDistributionStrategy === 'AUTO' ? 'Automatic, in no order' : 'By partition key',
    'Limits per shard': html`<${ShardLimits} stream=${summary.StreamName} />`,
    Queues: html`<${AttachmentLinks} kind="Queue" stream=${summary.StreamName} />`,
    Channel: html`<${AttachmentLinks} kind="Channel" stream=${summary.StreamName} />`,
    ARN: html`<code>${summary.StreamARN}</code>`,
    Tags: badges?.length ? html`<span class="row">${badges}</span>` : tags.error?.message ?? (badges && 'None'),
  }} /><//>`;
}

/** @param {{ stream: string, summary?: Summary, params: Params }} props */
export function Shards({ stream, summary, params }) {
  // The list can be megabytes, so it is loaded again mainly when the summary shows a reshard.
  const version = useChanges(summary && `${summary.OpenShardCount} ${summary.StreamStatus}`);
  const shards = usePoll(() => call('ListShards', { stream }), [version], 20_000);
  const load = usePoll(() => call('GetLoad', { stream }), [], 2500);
  const traffic = useTraffic(params, stream);
  const closed = shards.data?.filter(shard => shard.closed).length;
  const stats = [
    ['Open shards', count(summary?.OpenShardCount), closed !== undefined && `${count(closed)} closed`],
    ...trafficStats(traffic.data),
    ['Retention', duration(summary && summary.RetentionPeriodHours * 3.6e6), 'for each record'],
  ];
  return html`<${Stale} polls=${[load, shards, traffic]} />
    <${Stats} items=${stats} />
    ${when(shards, all => html`
      <${Explorer} stream=${stream} summary=${summary} shards=${all} load=${load} params=${params} />`)}
    <${TrafficCharts} traffic=${traffic} params=${params} />
    ${summary && html`<${StreamSettings} summary=${summary} />`}`;
}
