// Draws the shard map. Colour shows the write load of the open shards.

import { now } from '../api/client.js';
import { clock, dateTime, keyShare, percent, plural } from '../format.js';
import { changed } from '../router.js';
import { useWidth } from '../ui/hooks.js';
import { html, useMemo } from '../view.js';
import { heightIn, layOut } from './river.js';

/** Where each colour after the first starts, in thousandths of a shard's capacity. */
const LEVELS = [10, 200, 500, 750, 950];
const STYLES = ['load-0', 'load-1', 'load-2', 'load-3', 'load-4', 'load-5'];

/** @param {Load | undefined} load */
export const loadStyle = load => STYLES[LEVELS.filter(level => (load?.perMille ?? 0) >= level).length];

export const LoadLegend = () => html`<p class="scale">
  Idle<span>${STYLES.map(style => html`<i class=${style} />`)}</span>Full
</p>`;

/** Keys tend to differ at their end. @param {string} text @param {number} length */
const shortened = (text, length) => (text.length > length ? `…${text.slice(1 - length)}` : text);

/** @param {{ channel: import('./river.js').Channel, load?: Load, isSelected: boolean, isNarrow: boolean }} props */
function Channel({ channel, load, isSelected, isNarrow }) {
  const { shard, left, right, top, bottom, inflows } = channel;
  const style = shard.closed ? 'closed' : loadStyle(load);
  const hot = shard.closed ? null : load?.hotKey;
  const hotName = hot && shortened(hot.name ?? 'hot key', isNarrow ? 10 : 18);
  const middle = (top + bottom) / 2 + 4;
  return html`<a class="channel ${style}" href=${changed({ shard: shard.id })} aria-current=${isSelected}
    aria-label=${shard.closed && `Shard ${shard.id}, closed`}>
    ${inflows.map(path => html`<path d=${path} fill=${shard.closed ? undefined : `url(#${style})`} />`)}
    <rect x=${left} y=${top} width=${Math.max(0, right - left)} height=${bottom - top} />
    ${shard.closed ? bottom - top > 13 && right - left > 14 && html`
      <text x=${(left + right) / 2} y=${middle} text-anchor="middle">${shard.id}</text>` : html`
      <rect class="mouth" x=${right + 4} y=${top} width="3" height=${bottom - top} rx="1.5" />
      ${hot && html`<circle cx=${right - 12} cy=${heightIn(channel, BigInt(hot.hash))} r="4.5" />`}
      <text class="name" x=${right + 14} y=${middle - (hot ? 7 : 0)}>
        ${isNarrow ? '#' : 'Shard '}${shard.id} <tspan dx="4">${load && percent(load.perMille)}</tspan>
      </text>
      ${hot && html`<text class="key" x=${right + 14} y=${middle + 7}>${hotName}</text>`}`}
  </a>`;
}

/** @param {{ shards: Shard[], page: Shard[], loads: Map<number, Load>, selected: Shard }} props */
export function ShardMap({ shards, page, loads, selected }) {
  const [ref, width] = useWidth();
  const isNarrow = width < 520;
  const height = Math.max(page.length > 2 ? 380 : 260, page.length * 32 + 40);
  const box = { left: isNarrow ? 44 : 52, right: width - (isNarrow ? 88 : 140), top: 8, bottom: height - 30 };
  const river = useMemo(() => width > 0 && layOut(shards, page, box), [shards, page[0], width]);
  const digits = keyShare(page[page.length - 1].end) - keyShare(page[0].start) < 0.1 ? 2 : 0;
  const labelEvery = river && river.column < 64 ? 2 : 1;
  /** @param {number} time */
  const moment = time => (now() - time > 86_400_000 ? dateTime(time).slice(5, 10) : clock(time, 8));
  return html`<div class="map" ref=${ref}>
    <svg height=${height} role="group" aria-label="Shards by hash key and time">
      <defs>${STYLES.map(style => html`<linearGradient id=${style}>
        <stop class="closed" offset="0.1" /><stop class=${style} offset="0.9" />
      </linearGradient>`)}</defs>
      ${river && html`
        <g aria-hidden="true">
          ${river.keys.map(({ key, y }) => html`<text x=${box.left - 10} y=${y + 4} text-anchor="end">
            ${Number((keyShare(String(key)) * 100).toFixed(digits))}%
          </text>`)}
          ${river.times.map(({ time, x }, nth) => html`<path class="grid" d="M${x} ${box.top}V${box.bottom + 6}" />
            <text x=${x} y=${height - 8} text-anchor="middle">${nth % labelEvery === 0 && moment(time)}</text>`)}
          <text x=${box.right} y=${height - 8} text-anchor="end">now</text>
        </g>
        ${river.channels.map(channel => html`<${Channel} key=${channel.shard.id} channel=${channel}
          load=${loads.get(channel.shard.id)} isSelected=${channel.shard === selected} isNarrow=${isNarrow} />`)}`}
    </svg>
    ${river && river.omitted > 0 && html`<small>Not shown: ${plural(river.omitted, 'earlier reshard')}</small>`}
  </div>`;
}
