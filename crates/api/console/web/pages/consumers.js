// The list of consumer groups and KCL applications.

import { lagOf, listConsumers, timeLeftOf } from '../api/consumers.js';
import { count, duration, plural } from '../format.js';
import { LAG_WARNING_MILLIS } from '../health.js';
import { consumerHref, href } from '../router.js';
import { usePoll } from '../ui/hooks.js';
import { Card, Page, Search, badge, matches, meter } from '../ui/parts.js';
import { Empty, Stale, when } from '../ui/states.js';
import { pagedTable } from '../ui/table.js';
import { html } from '../view.js';

/** @param {number | null} lag @param {number} most The lag of a full bar. */
export function lagMeter(lag, most) {
  if (lag === null) return html`<span class="muted">Unknown</span>`;
  const share = lag / Math.max(most, LAG_WARNING_MILLIS);
  return meter(share, lag < LAG_WARNING_MILLIS ? 'load-2' : 'load-4', lag ? duration(lag) : 'None');
}

/** @param {Progress} [progress] */
export function timeLeft(progress) {
  const left = progress ? timeLeftOf(progress) : null;
  if (!progress || left === null) return 'Unknown';
  if (left < 60_000) return 'None';
  return `${lagOf(progress) === null ? 'At most ' : ''}${duration(left)}`;
}

/** @param {boolean} isKcl */
export const kindOf = isKcl => (isKcl ? 'KCL application' : 'Consumer group');

/** @param {Consumer[]} consumers Furthest behind first. @returns {Column<Consumer>[]} */
export const consumerColumns = consumers => [
  { title: 'Name', cell: one => html`<div class="named"><a href=${consumerHref(one)}>${one.name}</a></div>` },
  {
    title: 'Stream',
    style: 'muted',
    cell: ({ stream }) => (stream ? html`<a href=${href(`streams/${stream}`)}>${stream}</a>` : 'Unknown'),
  },
  { title: 'Type', style: 'wide muted', cell: one => kindOf(one.isKcl) },
  {
    title: 'Workers',
    style: 'number wide',
    cell: ({ progress }) => (progress?.workers.length === 0 ? badge('plain', 'None') : count(progress?.workers.length)),
  },
  { title: 'Shards', style: 'number wide', cell: one => count(one.progress?.shards.length) },
  { title: 'Time left', style: 'number wide', cell: one => timeLeft(one.progress) },
  { title: 'Lag', style: 'gauge', cell: one => lagMeter(one.lag, consumers[0].lag ?? 0) },
];

/** @param {{ stream?: string }} props */
export const NoConsumers = ({ stream = 'STREAM' }) => html`<${Empty} icon="consumers" title="No consumers to show">
  <p>A consumer group or KCL application appears once its first worker starts, if your policies let you see it.</p>
  <pre>anabranch consume ${stream} --group readers</pre>
<//>`;

/** @param {{ stream?: string, params: Params }} props */
export function ConsumerList({ stream, params }) {
  const consumers = usePoll(() => listConsumers(stream), [stream]);
  return html`<${Stale} polls=${[consumers]} />
    <${Card}>${when(consumers, all => {
      if (!all.length) return html`<${NoConsumers} stream=${stream} />`;
      const found = all.filter(one => matches(params, `${one.name} ${one.stream ?? ''}`));
      return html`<header>
          <${Search} name="Search consumers" params=${params} /><p role="status">${plural(found.length, 'consumer')}</p>
        </header>
        ${found.length ? pagedTable(consumerColumns(all), found, consumerHref, params)
          : html`<${Empty} icon="search" title="No consumer matches" />`}`;
    })}<//>`;
}

/** @param {{ params: Params }} props */
export const Consumers = ({ params }) => html`<${Page} title="Consumers"><${ConsumerList} params=${params} /><//>`;
