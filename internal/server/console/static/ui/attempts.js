// The failed attempts of a job. Their reasons come from workers, and can be any text.
import { count, relative } from '../lib/format.js';
import { html } from '../lib/view.js';
import { Time } from './record.js';
import { Inline, Text } from './value.js';

/** @import {JobError} from '../lib/types.js' */

const noReason = html`<span class="faint">no reason given</span>`;

/** Shows a reason on one line. @param {{of: string | undefined, limit?: number}} props */
export const Reason = ({ of: reason, limit }) => (reason ? html`<${Inline} of=${reason} limit=${limit} />` : noReason);

/** Lists the errors that the broker has kept, newest first. @param {{of: JobError[] | undefined}} props */
export function Attempts({ of: errors = [] }) {
	const [oldest] = errors;
	if (!oldest) return null;
	// A redrive keeps the errors, and counts the attempts from 1 again.
	const items = errors.map((error, i) => html`
		<li>
			<header>
				<strong>Attempt ${count(error.attempt)}</strong>
				<span class="muted">
					failed ${relative(error.time)}${error.consumer && html` on <${Inline} of=${error.consumer} />`}
					${errors.slice(i + 1).some((later) => later.attempt <= error.attempt) && ', before a redrive'}
				</span>
				<span class="faint"><${Time} of=${error.time} /></span>
			</header>
			<p>${error.reason ? html`<${Text} of=${error.reason} />` : noReason}</p>
		</li>`);
	return html`
		<section class="attempts" aria-label="Failed attempts">
			<h3>Failed attempts</h3>
			<ol>${items.reverse()}</ol>
			${oldest.attempt > 1 && html`<p class="faint">The queue has no errors from before attempt ${count(oldest.attempt)}.</p>`}
		</section>`;
}
