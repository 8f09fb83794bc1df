// The list of channels, and the page of one channel.

import { needs } from '../api/access.js';
import { kinesis } from '../api/client.js';
import { bytes, count, dateTime, duration, label, plural } from '../format.js';
import { channelState } from '../health.js';
import { Action, Field } from '../ui/dialog.js';
import { Card, Facts, Page, Stats, badge } from '../ui/parts.js';
import { html } from '../view.js';
import { AttachmentList, AttachmentPage, streamLink } from './attachments.js';

/** @param {Listed<Channel>} channel */
const lag = ({ counts }) => (counts?.lagMillis === 0 ? 'None' : duration(counts?.lagMillis));

/** @param {{ one: Listed<Channel> }} props */
const State = ({ one }) => badge(...channelState(one));

/** @type {Column<Listed<Channel>>[]} */
const COLUMNS = [
  { title: 'Bucket', style: 'wide muted', cell: one => one.bucket },
  { title: 'Status', cell: one => State({ one }) },
  { title: 'Delivered', style: 'number wide', cell: ({ counts }) => count(counts?.records) },
  { title: 'Dead letters', style: 'number wide', cell: ({ counts }) => count(counts?.deadLetters) },
  { title: 'Lag', style: 'number', cell: lag },
];

/** @param {{ params: Params }} props */
export const Channels = ({ params }) => html`<${Page} title="Channels">
  <${AttachmentList} kind="Channel" columns=${COLUMNS} params=${params}>
    <p>A channel writes the new records of an on-demand stream to an S3 bucket that the operator permits.</p>
    <pre>anabranch channel create archive --stream STREAM --bucket BUCKET --format json</pre>
  <//>
<//>`;

/** @param {{ one: Channel }} props */
function Edit({ one }) {
  /** @param {Record<string, string>} values */
  async function run({ seconds }) {
    const S3DestinationConfiguration = { DataFreshnessInSeconds: Number(seconds) };
    await kinesis('UpdateChannel', { ChannelARN: one.arn, S3DestinationConfiguration });
    return `Updated ${one.name}.`;
  }
  return html`<${Action} name="Freshness" icon="clock" title="Change ${one.name}" verb="Save" run=${run}
    needs=${needs({ arn: one.arn }, 'UpdateChannel')}>
    <${Field} title="Freshness in seconds" hint="The longest time that a record waits for its object: 10 to 900.">
      <input name="seconds" type="number" min="10" max="900" defaultValue=${one.freshnessSeconds} required />
    <//>
  <//>`;
}

/** @param {{ one: Channel }} props */
const Content = ({ one }) => html`<${Stats} items=${[
    ['Lag', lag(one), 'age of the oldest record'],
    ['Delivered', count(one.counts?.records), 'records in total'],
    ['Written', bytes(one.counts?.bytes), one.counts && `in ${plural(one.counts.objects, 'object')}`],
    ['Dead letters', count(one.counts?.deadLetters), 'in the wrong format'],
  ]} />
  <${Card} title="Settings"><${Facts} style="tiles" items=${{
    Stream: streamLink(one),
    Bucket: one.bucket,
    Freshness: plural(one.freshnessSeconds, 'second'),
    Created: dateTime(one.created),
    Format: one.format,
    Compression: one.compression,
    'Storage class': label(one.storageClass).replace(/ ir$/, ' Instant Retrieval'),
    'Dead letters': html`<code>${one.deadLetterUrl}</code>`,
    'Key template': html`<code>${one.keyTemplate}</code>`,
    ARN: html`<code>${one.arn}</code>`,
  }} /><//>`;

/** @param {{ id: string }} props */
export const ChannelPage = ({ id }) => html`<${AttachmentPage} kind="Channel" id=${id}
  State=${State} Edit=${Edit} Content=${Content}
  loss="This permanently deletes the channel. Its waiting records never reach the bucket. Existing objects stay." />`;
