// Charts of traffic over time.

import { call } from '../api/client.js';
import { currentRate, rates } from '../api/traffic.js';
import { byteRate, clock, rate } from '../format.js';
import { html, useState } from '../view.js';
import { usePoll, useWidth } from './hooks.js';
import { Card, Segments } from './parts.js';
import { Failure, Notice, when } from './states.js';

const WINDOWS = [['15', '15 min'], ['60', '1 h'], ['180', '3 h']];
const [HEIGHT, TOP, BOTTOM, LEFT, RIGHT] = [190, 10, 166, 68, 8];

/** @param {Params} params */
const minutesOf = params => Number(WINDOWS.find(([minutes]) => minutes === params.minutes)?.[0] ?? 15);

/** @param {Params} params @param {string} [stream] */
export function useTraffic(params, stream) {
  const minutes = minutesOf(params);
  return usePoll(async () => ({ ...await call('GetTraffic', { stream, minutes }), minutes }), [minutes, stream]);
}

/** A smooth line that never overshoots its points. @param {number[][]} points */
function curve(points) {
  return points.map(([x, y], index) => {
    const [fromX, fromY] = points[index - 1] ?? [];
    return index ? `C${(fromX + x) / 2} ${fromY} ${(fromX + x) / 2} ${y} ${x} ${y}` : `M${x} ${y}`;
  }).join('');
}

/** @param {number[][]} points @param {number} base @param {string} style */
const area = (points, base, style) => html`<g class="series ${style}">
  <path class="fill" d="${curve(points)}V${base}H${points[0][0]}z" /><path class="line" d=${curve(points)} />
</g>`;

/** @param {number[]} values */
export function sparkline(values) {
  const top = Math.max(...values);
  const points = values.map((value, index) => [(index * 112) / (values.length - 1), 24 - (top && (value / top) * 22)]);
  return html`<svg class="sparkline" viewBox="0 0 112 26" aria-hidden="true">
    ${area(points, 26, top ? 'in' : 'idle')}
  </svg>`;
}

/** The top of an axis whose half is also a round number. @param {number} most @param {number} base 1000 or 1024 */
function axisTop(most, base) {
  const unit = base ** Math.floor(Math.log(Math.max(most, 1)) / Math.log(base));
  return unit * ([2, 4, 6, 10, 20, 40, 60, 100, 200, 400, 600].find(step => step * unit >= most) ?? base);
}

/**
 * @param {{ traffic: Traffic & { minutes: number }, lines: string[][], isBytes?: boolean }} props
 * Each of `lines` has the name of a series, its title and its style.
 */
function Chart({ traffic: { now, started, total, minutes }, lines, isBytes }) {
  const [ref, width] = useWidth();
  const [hover, setHover] = useState(-1);
  const format = isBytes ? byteRate : rate;
  const values = lines.map(([name]) => rates(total[name], now, minutes));
  const top = axisTop(Math.max(...values.flat()), isBytes ? 1024 : 1000);
  const step = (width - LEFT - RIGHT) / (minutes - 1);
  const x = (/** @type {number} */ index) => LEFT + index * step;
  const y = (/** @type {number} */ value) => BOTTOM - (value / top) * (BOTTOM - TOP);
  const time = (/** @type {number} */ index) => clock(now - (minutes - 1 - index) * 60_000, 5);
  // Before this node started, only other nodes can have metrics. Without any, the traffic is unknown, not zero.
  const start = minutes - 1 - Math.floor(now / 60_000) + Math.floor(started / 60_000);
  const first = values[0].findIndex((_, index) => index >= start - 1 || values.some(line => line[index]));
  const ticks = (width < 480 ? [0, 0.5] : [0, 0.25, 0.5, 0.75]).map(share => Math.round(share * (minutes - 1)));
  const shown = hover >= first && hover < minutes ? hover : minutes - 1;
  /** @param {PointerEvent} event */
  const point = event => setHover(Math.round((event.offsetX - LEFT) / step));
  return html`<div class="chart" ref=${ref}>
    <ul class="legend">
      ${lines.map(([, title, style], nth) => html`
        <li class=${style}>${title} <b>${format(values[nth][shown])}</b></li>`)}
      ${shown < minutes - 1 && html`<li class="time">at ${time(shown)}</li>`}
    </ul>
    <svg height=${HEIGHT} aria-hidden="true" onPointerMove=${point} onPointerLeave=${() => setHover(-1)}>
      ${width > 0 && html`
        ${start > 1 && html`
          <rect class="gap" x=${LEFT} y=${TOP} width=${x(start - 1) - LEFT} height=${BOTTOM - TOP} />`}
        ${[0, top / 2, top].map(value => html`<path class="grid" d="M${LEFT} ${y(value)}H${width - RIGHT}" />
          <text x=${LEFT - 8} y=${y(value) + 4} text-anchor="end">${format(value)}</text>`)}
        ${x(start) > 300 && html`<text x=${(LEFT + x(start - 1)) / 2} y=${y(top * 0.72)} text-anchor="middle">
          This node started at ${clock(started, 5)}
        </text>`}
        ${ticks.map(index => html`<text x=${x(index)} y=${HEIGHT - 6} text-anchor="middle">${time(index)}</text>`)}
        <text x=${width - RIGHT} y=${HEIGHT - 6} text-anchor="end">now</text>
        ${values.map((line, nth) => html`
          ${area(line.map((value, index) => [x(index), y(value)]).slice(first), BOTTOM, lines[nth][2])}
          <circle class="dot ${lines[nth][2]}" cx=${x(shown)} cy=${y(line[shown])} r="4" />`).reverse()}`}
    </svg>
  </div>`;
}

/** @param {{ traffic: ReturnType<typeof useTraffic>, params: Params }} props */
export function TrafficCharts({ traffic, params }) {
  if (traffic.error?.name.startsWith('AccessDenied')) {
    return html`<${Notice} tone="info">Traffic is not shown. ${traffic.error.message}<//>`;
  }
  if (traffic.error && !traffic.data) return html`<${Card} title="Traffic"><${Failure} error=${traffic.error} /><//>`;
  const throughput = [['bytesIn', 'In', 'in'], ['bytesOut', 'Out', 'out']];
  const throttling = [['throttledWrites', 'Records', 'hot'], ['throttledReads', 'Reads', 'out']];
  const windows = html`<${Segments} name="minutes" value=${String(minutesOf(params))} options=${WINDOWS} />`;
  return html`<div class="columns">
    <${Card} title="Throughput" note="Data and keys, mean per minute" actions=${windows}>
      ${when(traffic, data => html`<${Chart} traffic=${data} lines=${throughput} isBytes />`)}
    <//>
    <${Card} title="Throttling" note="Rejected by the limits of a shard">
      ${when(traffic, data => html`<${Chart} traffic=${data} lines=${throttling} />`)}
    <//>
  </div>`;
}

/** The current rates, as items of `Stats`. @param {Traffic | undefined} traffic */
export function trafficStats(traffic) {
  /** @param {string} name @param {(value: number) => string} format */
  const current = (name, format) => (traffic ? format(currentRate(traffic.total[name], traffic.now)) : '–');
  /** @param {string} [note] */
  const mean = note => html`${note}<br />average of up to 2 min`;
  return [
    ['Data in', current('bytesIn', byteRate), mean(traffic && current('recordsIn', rate).replace('/', ' records/'))],
    ['Data out', current('bytesOut', byteRate), mean('to all consumers')],
    ['Throttled', current('throttledWrites', rate), mean('rejected records')],
  ];
}
