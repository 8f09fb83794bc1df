// What the pages of queues and channels share: the list, and the frame of one's own page.

import { needs } from '../api/access.js';
import { describeAll } from '../api/attachments.js';
import { call, kinesis } from '../api/client.js';
import { plural } from '../format.js';
import { href } from '../router.js';
import { Action, ConfirmName } from '../ui/dialog.js';
import { usePoll } from '../ui/hooks.js';
import { Card, Page, Search, matches } from '../ui/parts.js';
import { Empty, Notice, Stale, when } from '../ui/states.js';
import { pagedTable } from '../ui/table.js';
import { html } from '../view.js';

/** @typedef {'Queue' | 'Channel'} Kind */

/** @param {Attachment} one */
export const streamLink = ({ stream }) => html`<a href=${href(`streams/${stream}`)}>${stream}</a>`;

/**
 * The names appear first, because the numbers must wait for leaders. `children` explain an empty list.
 * @param {{ kind: Kind, columns: Column<Attachment>[], params: Params, children: Children }} props
 */
export function AttachmentList({ kind, columns, params, children }) {
  const noun = kind.toLowerCase();
  const listed = usePoll(() => call(`List${kind}s`), []);
  const described = usePoll(() => describeAll(kind), []);
  const details = new Map(described.data?.map(one => [one.id, one]));
  /** @param {Attachment} one */
  const name = one => html`<div class="named"><a href=${href(`${noun}s/${one.id}`)}>${one.name}</a></div>`;
  const all = [{ title: 'Name', cell: name }, { title: 'Stream', style: 'wide muted', cell: streamLink }, ...columns];
  return html`<${Stale} polls=${[listed, described]} />
    <${Card}>${when(listed, rows => {
      if (!rows.length) return html`<${Empty} icon="${noun}s" title="No ${noun}s yet">${children}<//>`;
      const found = rows.filter(one => matches(params, `${one.name} ${one.stream}`));
      return html`<header>
          <${Search} name="Search ${noun}s" params=${params} /><p role="status">${plural(found.length, noun)}</p>
        </header>
        ${found.length ? pagedTable(all, found.map(one => details.get(one.id) ?? one), one => one.id, params)
          : html`<${Empty} icon="search" title="No ${noun} matches" />`}`;
    })}<//>`;
}

/** @param {{ kind: Kind, one: Attachment, loss: string }} props */
function Delete({ kind, one, loss }) {
  async function run() {
    await kinesis(`Delete${kind}`, { [`${kind}ARN`]: one.arn });
    location.assign(href(`${kind.toLowerCase()}s`));
    return `Deleted ${one.name}.`;
  }
  return html`<${Action} name="Delete" icon="delete" title="Delete ${one.name}" isDestructive run=${run}
    needs=${needs({ arn: one.arn }, `Delete${kind}`)}>
    <p>${loss}</p><${ConfirmName} name=${one.name} />
  <//>`;
}

/**
 * @typedef {import('preact').ComponentType<{ one: Queue | Channel }>} Part
 * @param {{ kind: Kind, id: string, loss: string, State?: Part, Edit: Part, Content: Part }} props
 * `loss` is the warning before a deletion.
 */
export function AttachmentPage({ kind, id, loss, State, Edit, Content }) {
  const noun = kind.toLowerCase();
  const polled = usePoll(() => call(`Describe${kind}`, { id }), [], 2000);
  const one = polled.data;
  if (polled.error?.name === 'ResourceNotFoundException') {
    return html`<${Page} title=${one?.name ?? kind} parent="${noun}s">
      <${Empty} icon="search" title="This ${noun} does not exist"><a href="#/${noun}s">Go to the ${noun}s</a><//>
    <//>`;
  }
  return html`<${Page} title=${one?.name ?? kind} parent="${noun}s"
    badges=${one && State && html`<${State} one=${one} />`}
    actions=${one && html`<${Edit} one=${one} /><${Delete} kind=${kind} one=${one} loss=${loss} />`}>
    <${Stale} polls=${[polled]} />
    ${one?.problem && html`<${Notice} tone="warn" role="note">${one.problem}<//>`}
    ${when(polled, () => html`<${Content} one=${one} />`)}
  <//>`;
}

/** Links to a stream's queues or channels. @param {{ kind: Kind, stream: string }} props */
export function AttachmentLinks({ kind, stream }) {
  const { data, error } = usePoll(() => call(`List${kind}s`), [], 15_000);
  const own = data?.filter(one => one.stream === stream);
  if (!own?.length) return error ? 'Unknown' : own && 'None';
  return html`<span class="row">
    ${own.map(one => html`<a href=${href(`${kind.toLowerCase()}s/${one.id}`)}>${one.name}</a>`)}
  </span>`;
}
