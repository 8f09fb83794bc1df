// Tables, and the links between their pages.

import { count } from '../format.js';
import { changed } from '../router.js';
import { html } from '../view.js';
import { Icon } from './icon.js';

const PAGE_ROWS = 50;

/**
 * @param {{ first: number, size: number, total: number, link: (first: number) => string }} props
 * `first` is the index of the page's first row.
 */
export function Pager({ first, size, total, link }) {
  /** @param {string} name @param {number} to */
  const step = (name, to) => (to >= 0 && to < total
    ? html`<a class="button square" href=${link(to)} aria-label="Go to the ${name} page"><${Icon} name=${name} /></a>`
    : html`<span class="button square off"><${Icon} name=${name} /></span>`);
  return total > size && html`<footer>
    <span>${count(first + 1)} – ${count(Math.min(total, first + size))} of ${count(total)}</span>
    <div class="row">${step('previous', first - size)}${step('next', first + size)}</div>
  </footer>`;
}

/**
 * A column's `style` lists classes: `number` aligns right, and a phone omits `wide`.
 * @template T
 * @param {Column<T>[]} columns @param {T[]} rows @param {(row: T) => string | number} key
 */
export const table = (columns, rows, key) => html`<table>
  <thead><tr>${columns.map(({ title, style }) => html`<th class=${style}><span>${title}</span></th>`)}</tr></thead>
  <tbody>${rows.map(row => html`<tr key=${key(row)}>
    ${columns.map(({ cell, style }) => html`<td class=${style}>${cell(row)}</td>`)}
  </tr>`)}</tbody>
</table>`;

/**
 * A table that shows the page in the parameter `page`.
 * @template T
 * @param {Column<T>[]} columns @param {T[]} rows @param {(row: T) => string | number} key @param {Params} params
 */
export function pagedTable(columns, rows, key, params) {
  const page = Math.max(1, Math.min(parseInt(params.page ?? '') || 1, Math.ceil(rows.length / PAGE_ROWS)));
  const first = (page - 1) * PAGE_ROWS;
  const link = (/** @type {number} */ to) => changed({ page: to / PAGE_ROWS + 1 });
  return html`${table(columns, rows.slice(first, first + PAGE_ROWS), key)}
    <${Pager} first=${first} size=${PAGE_ROWS} total=${rows.length} link=${link} />`;
}
