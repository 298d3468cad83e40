// The loading, empty, error and stale states of data.
import { clock, sentence } from '../lib/format.js';
import { html } from '../lib/view.js';
import { Icon } from './icon.js';

/**
 * @import {Content} from '../lib/view.js'
 * @import {ApiError} from '../lib/api.js'
 */

/** Formats a message of the broker, in which backticks mark commands, except in quoted text, which may be a user's. @param {string} text */
export const prose = (text) =>
	sentence(text).split(/("(?:[^"\\]|\\.)*"|`[^`]*`)/).map((part, i) => (i % 2 && part.startsWith('`') ? html`<code>${part.slice(1, -1)}</code>` : part));

/** @param {{tone: 'ok' | 'info' | 'warning' | 'critical', title: Content, children?: Content}} props */
export const Notice = ({ tone, title, children }) => html`
	<div class="notice ${tone}" role=${tone === 'critical' ? 'alert' : undefined}>
		<${Icon} name=${tone} />
		<div><strong>${title}</strong>${children}</div>
	</div>`;

/** @param {{error: ApiError}} props */
export const Failure = ({ error }) => html`
	<${Notice} tone="critical" title=${sentence(error.message)}>
		${error.hint && html`<p>${prose(error.hint)}</p>`}
		${error.maybeApplied && html`<p>The change may have been applied. Check before you repeat it.</p>`}
	<//>`;

/** @param {{title: string, children?: Content}} props */
export const Empty = ({ title, children }) => html`<div class="empty"><strong>${title}</strong><p>${children}</p></div>`;

/** @param {{permission: import('../lib/types.js').Permission}} props */
export const Forbidden = ({ permission }) => html`<${Empty} title="Not permitted">This view needs ${permission.needs}.<//>`;

export const Loading = () => html`<div class="loading" role="status" aria-label="Loading"><i /><i /><i /></div>`;

/**
 * Renders the data of a poll with the function that is its child. Stale data stays visible, but is greyed out and
 * labelled with its time. Data that was deleted or has become forbidden is replaced by the error.
 * @template T
 * @param {{from: import('../lib/poll.js').Polled<T>, children: (data: T) => Content}} props
 */
export function Loaded({ from: { data, error, at = 0, stale }, children }) {
	if (error && (data === undefined || error.status === 403 || error.status === 404)) return html`<${Failure} error=${error} />`;
	if (data === undefined) return html`<${Loading} />`;
	return html`
		<div class="loaded ${stale ? 'stale' : ''}">
			${stale && html`<p class="stale-label">Stale: as of ${clock(at)}. ${sentence(error?.message ?? 'waiting for the broker')}</p>`}
			<div class="stack">${children(data)}</div>
		</div>`;
}
