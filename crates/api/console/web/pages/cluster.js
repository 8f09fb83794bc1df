// Nodes, replication groups and repairs, as the node that served the page sees them.

import { getStatus } from '../api/client.js';
import { bytes, count, duration, label, plural } from '../format.js';
import { groupName, groupState, nodeFindings } from '../health.js';
import { Findings, healthStat, useHealth } from '../ui/findings.js';
import { usePoll } from '../ui/hooks.js';
import { Card, Page, Stats, badge, meter, statusBadge } from '../ui/parts.js';
import { Notice, Stale, when } from '../ui/states.js';
import { pagedTable, table } from '../ui/table.js';
import { html } from '../view.js';

/** @param {ClusterNode} node */
function nodeState({ down, state }) {
  return down || state === 'lost' ? badge('bad', down ? 'Down' : 'Lost') : statusBadge(state);
}

/** @param {ClusterNode} node */
function diskUse({ stored_bytes: stored, free_bytes: free }) {
  if (stored === null || free === null) return bytes(stored);
  const share = stored / (stored + free || 1);
  return html`${meter(share, share > 0.85 ? 'load-5' : 'load-2', bytes(stored))}<small>${bytes(free)} free</small>`;
}

/** @param {ClusterNode} node */
function roundTrip({ round_trip_micros: micros }) {
  return micros ? `${(micros / 1000).toFixed(micros < 10_000 ? 1 : 0)} ms` : '–';
}

/** A long address may wrap between the labels of its host name. @param {ClusterNode} node */
function address({ addresses, requires_tls: requiresTls }) {
  const parts = (addresses[requiresTls ? 1 : 0] ?? '').split(/(?=\.[a-z])/i);
  return html`<code>${parts.map(part => html`${part}<wbr />`)}</code>`;
}

/** @type {Column<ClusterNode>[]} */
const NODE_COLUMNS = [
  { title: 'Node', cell: node => html`<b class="whole">Node ${node.id}</b><small>${node.name}</small>` },
  { title: 'State', cell: nodeState },
  { title: 'Zone', style: 'words', cell: node => node.zone || '–' },
  { title: 'Address', style: 'wide muted words', cell: address },
  { title: 'Roles', style: 'wide muted words', cell: node => node.roles.map(label).join(', ') },
  { title: 'Replicas', style: 'number wide', cell: node => count(node.replicas) },
  { title: 'Round trip', style: 'number wide', cell: roundTrip },
  { title: 'Disk', style: 'gauge disk', cell: diskUse },
];

/** @param {Group} group */
function replicas(group) {
  const hasLeader = groupState(group)[1] !== 'No majority';
  return html`<span class="row">${group.replicas.toSorted((a, b) => a.node - b.node).map(replica => {
    const name = `Node ${replica.node}`;
    if (replica.down) return badge('bad', `${name} · down`);
    if (hasLeader && replica.node === group.leader) return badge('info', `${name} · leader`);
    return badge('plain', replica.state === 'voter' ? name : `${name} · ${replica.state}`);
  })}</span>`;
}

/** @param {{ status: Status, params: Params }} props */
function Groups({ status, params }) {
  const health = useHealth();
  /** @type {Map<number, number>} */
  const shards = new Map();
  for (const { group } of status.shards) shards.set(group, (shards.get(group) ?? 0) + 1);
  const elsewhere = [...shards.keys()].filter(id => !status.groups.some(group => group.id === id)).length;
  /** @type {Column<Group>[]} */
  const columns = [
    { title: 'Group', cell: group => html`<b class="whole">${groupName(group)}</b>` },
    { title: 'State', cell: group => badge(...groupState(group, health.data)) },
    { title: 'Replicas', cell: replicas },
    { title: 'Shards', style: 'number wide', cell: ({ id }) => count(shards.get(id)) },
  ];
  return html`<${Card} title="Replication groups" note="The groups with a replica on node ${status.node}">
    ${elsewhere > 0 && html`<${Notice} tone="info">
      Other nodes hold ${plural(elsewhere, 'more group')}. <code>anabranch group ls</code> lists all.
    <//>`}
    ${pagedTable(columns, status.groups, group => group.id, params)}
  <//>`;
}

/** @param {Upgrade} upgrade */
function upgradeState({ remaining_seconds: seconds, older_nodes: older, down_nodes: down }) {
  const remaining = duration(seconds * 1000);
  if (older.length) return `waits for nodes with an older build (${older.join(', ')})`;
  if (down.length) return `waits for nodes that do not respond (${down.join(', ')}), and then for ${remaining}`;
  return html`starts in ${remaining}, or with <code>anabranch upgrade finish</code>`;
}

/** @param {Upgrade} upgrade */
const upgradeCard = upgrade => html`<${Card} title="Upgrade" note="You can still roll back one release">
  <ul class="repairs">
    <li>Feature level ${upgrade.feature_level} ${upgradeState(upgrade)}.</li>
    ${upgrade.warnings.map(text => html`<li>Warning: ${text}.</li>`)}
  </ul>
<//>`;

/** Nothing for a cluster at rest. @param {Balancing} balancing */
function balancingCard({ paused, splits, moves, moves_waiting: waiting, bytes_left: left }) {
  const total = moves.length + waiting;
  const lines = [
    paused && html`Balancing is paused until <code>anabranch balance resume</code>`,
    ...splits.map(({ group, child, shards }) =>
      `Group ${group} is splitting: the new group ${child} gets ${plural(shards, 'shard')}`),
    ...moves.map(({ group, from, to, bytes: size }) => {
      const action = from === null ? 'being copied' : `moving from node ${from}`;
      return `Group ${group}${size === null ? '' : ` (${bytes(size)})`} is ${action} to node ${to}`;
    }),
    total > 0 && `About ${bytes(left)} left to copy, in ${plural(total, 'move')}`,
  ].filter(Boolean);
  return lines.length > 0 && html`<${Card} title="Balancing">
    <ul class="repairs">${lines.map(line => html`<li>${line}.</li>`)}</ul>
  <//>`;
}

/** @param {{ params: Params }} props */
export function Cluster({ params }) {
  const status = usePoll(getStatus, [], 3000);
  const health = useHealth();
  return html`<${Page} title="Cluster"><${Stale} polls=${[status, health]} />${when(status, data => {
    const zones = new Set(data.nodes.map(node => node.zone).filter(Boolean));
    const nodes = data.nodes.toSorted((a, b) => a.zone.localeCompare(b.zone));
    const stored = data.nodes.reduce((sum, node) => sum + (node.stored_bytes ?? 0), 0);
    const own = nodeFindings({ ...data, repairs: [] });
    // The cause of a failure can name a stream.
    const failed = health.data?.isOperator ? data.groups.filter(({ failure }) => failure) : [];
    return html`<${Stats} items=${[
        healthStat(health, status),
        ['Nodes', count(nodes.length), zones.size ? `in ${plural(zones.size, 'zone')}` : 'without zones'],
        ['On disk', bytes(stored), 'on the nodes that respond'],
        ['Repairs', data.repairs.length ? count(data.repairs.length) : 'None', 'in progress'],
        ['Version', data.version, `node ${data.node}, up for ${duration(data.uptime_seconds * 1000)}`],
      ]} />
      ${Boolean(health.data?.findings.length || own.length) && html`
        <${Card} title="Needs attention"><${Findings} findings=${own} /><//>`}
      ${failed.map(group => html`<${Notice} tone="bad">${groupName(group)}: ${group.failure}<//>`)}
      ${data.upgrade && upgradeCard(data.upgrade)}
      <${Card} title="Nodes" note="As node ${data.node} sees them">${table(NODE_COLUMNS, nodes, node => node.id)}<//>
      ${data.repairs.length > 0 && html`<${Card} title="Repairs">
        <ul class="repairs">${data.repairs.map(text => html`<li>${text}</li>`)}</ul>
      <//>`}
      ${data.balancing && balancingCard(data.balancing)}
      <${Groups} status=${data} params=${params} />`;
  })}<//>`;
}
