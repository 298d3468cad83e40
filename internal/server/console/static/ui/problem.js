// Displays what is wrong, its cause and its remedy.
import { get, path } from '../lib/api.js';
import { sentence } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { isHealthy } from '../lib/problems.js';
import { topicLink } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Command } from './command.js';
import { Card, Facts } from './page.js';
import { Loaded, Notice, prose } from './states.js';

/** @import {Problem, Why} from '../lib/types.js' */

/** @param {{of: Problem}} props */
export function ProblemNotice({ of: { severity, summary, cause, remedy, node, topic, href } }) {
	const link = href ?? (topic ? topicLink(topic, 'ranges') : node && '#/nodes');
	return html`
		<${Notice} tone=${severity} title=${html`${link && html`<a href=${link}>Inspect</a>`}${sentence(summary).replace(/\.$/, '')}`}>
			<${Facts} of=${[['Cause', cause && prose(cause)], ['Remedy', remedy && prose(remedy)]]} />
		<//>`;
}

/** Shows the broker's diagnosis of a group or queue. @param {{topic: string, kind: string, name: string}} props */
export function Diagnosis({ topic, kind, name }) {
	const why = usePoll((signal) => get(path`topics/${topic}/why`, { query: { [kind]: name }, signal }), [topic, kind, name], 3000);
	return html`
		<${Card} title="Why" note="the broker's diagnosis">
			<${Loaded} from=${why}>
				${(/** @type {Why} */ w) => html`
					<div class="inset">
						<${Notice} tone=${isHealthy(w) ? 'ok' : 'warning'} title=${prose(w.what)}>
							${[w.do, w.also].map((text) => text && html`<p>${prose(text)}</p>`)}
						<//>
					</div>`}
			<//>
			<div class="inset last"><${Command} line=${command('why', [topic], { [kind]: name })} /></div>
		<//>`;
}
