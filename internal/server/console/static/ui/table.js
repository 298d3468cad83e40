import { navigate, useRoute, withParams } from '../lib/router.js';
import { html } from '../lib/view.js';

/** @import {Content} from '../lib/view.js' */

/**
 * A column's heading, its cell, and its classes: "number" aligns right, "fill" takes the remaining width and cuts
 * long text, and "wide" hides the column in a narrow window.
 * @template T
 * @typedef {[string, (row: T) => Content, string?]} Column
 */

/**
 * Renders rows. A click anywhere in a row follows its link of class "row-link". `banner` may replace a row's cells by
 * one line.
 * @template T
 * @param {T[]} rows
 * @param {Column<T>[]} columns
 * @param {{id: (row: T) => unknown, empty?: Content, banner?: (row: T) => Content}} options
 */
export function table(rows, columns, { id, empty, banner }) {
	if (rows.length === 0) return empty;
	const renderRow = (/** @type {T} */ row) => {
		const line = banner?.(row);
		if (line) return html`<tr key=${id(row)} class="banner"><td colspan=${columns.length}>${line}</td></tr>`;
		return html`<tr key=${id(row)}>${columns.map(([, cell, kind]) => html`<td class=${kind}>${cell(row)}</td>`)}</tr>`;
	};
	return html`
		<div class="table" tabindex="0">
			<table>
				<thead><tr>${columns.map(([heading, , kind]) => (heading ? html`<th scope="col" class=${kind}>${heading}</th>` : html`<td class=${kind} />`))}</tr></thead>
				<tbody onClick=${followRowLink}>${rows.map(renderRow)}</tbody>
			</table>
		</div>`;
}

/** @param {MouseEvent} event */
function followRowLink({ target }) {
	if (!(target instanceof Element) || target.closest('a, button, dialog') || getSelection()?.toString()) return;
	const href = target.closest('tr')?.querySelector('.row-link')?.getAttribute('href');
	if (href) navigate(href);
}

/** Links to the first and the next page. The cursor is a parameter of the URL. @param {{next?: string, param?: string, labels?: string[]}} props */
export function Pager({ next, param = 'from', labels = ['First page', 'Next page'] }) {
	const paged = useRoute().params[param] !== undefined;
	if (!paged && !next) return null;
	return html`
		<nav class="pager" aria-label="Pages">
			${paged && html`<a class="button" href=${withParams({ [param]: undefined })}>${labels[0]}</a>`}
			${next && html`<a class="button" href=${withParams({ [param]: next, live: undefined })}>${labels[1]}</a>`}
		</nav>`;
}
