// The jobs of a queue that wait for a retry, grouped by their last error.
import { useRoute, withParams } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Reason } from '../ui/attempts.js';
import { Command } from '../ui/command.js';
import { Jobs } from './jobs.js';
import { readerRoute } from './readeractions.js';
import { Reasons, scanInterval } from './reasons.js';

/** @param {{reader: import('./readeractions.js').Name, total: import('../lib/json.js').Int}} props */
export function Retries({ reader, total }) {
	const { reason } = useRoute().params;
	const select = (/** @type {string | undefined} */ text) => withParams({ reason: text, from: undefined, id: undefined });
	const label = (/** @type {string} */ text) =>
		html`<a class="row-link" href=${select(text)} aria-current=${text === reason ? 'true' : undefined}><${Reason} of=${text} /></a>`;
	return html`
		${Number(total) > 0 && html`
			<${Reasons} route="${readerRoute(reader)}/retries/reasons" total=${total} label=${label} />
			<${Command} line=${command('queue job reasons', [reader.topic, reader.name])} />`}
		${reason !== undefined && html`
			<div class="toolbar">
				<p class="selection">Only the jobs whose last error is <${Reason} of=${reason} limit=${80} /></p>
				<div class="actions"><a class="button" href=${select(undefined)}>Show all</a></div>
			</div>`}
		<${Jobs} reader=${reader} state="retrying" reason=${reason} interval=${scanInterval(reason === undefined ? 0 : total)} />`;
}
