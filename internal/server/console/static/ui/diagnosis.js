// Displays why a group or queue receives no records.
import { get, path } from '../lib/api.js';
import { duration } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { kindOf, lagThreshold } from '../lib/problems.js';
import { useSession } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Command } from './command.js';
import { KafkaTransactions } from './kafkatxns.js';
import { Card } from './page.js';
import { Loaded, Notice, prose } from './states.js';

/** @import {Why} from '../lib/types.js' */

/** @param {Why} why @param {boolean} behind @param {boolean} complete whether the diagnosis could see the nodes */
function toneOf(why, behind, complete) {
	if (behind) return 'warning';
	return why.severity === 'ok' && !complete ? 'info' : why.severity;
}

/**
 * Shows the broker's diagnosis of a group or queue. The broker only looks for what blocks a reader, so the age of the
 * oldest unread record, in `seconds`, tells a slow reader from a healthy one.
 * @param {{topic: string, kind: string, name: string, seconds: number}} props
 */
export function Diagnosis({ topic, kind, name, seconds }) {
	const { monitor } = useSession().me.permissions;
	const blindSpot = !monitor.allowed && `the nodes were not checked, which needs ${monitor.needs}`;
	const isBehind = (/** @type {Why} */ w) => w.cause === 'nothing_wrong' && seconds >= lagThreshold;
	const why = usePoll((signal) => get(path`topics/${topic}/why`, { query: { [kind]: name }, signal }), [topic, kind, name], 3000);
	const behindTransaction = [why.data, ...(why.data?.more ?? [])].some((f) => f?.cause === 'kafka_transaction');
	return html`
		<${Card} title="Why" note="the broker's diagnosis">
			<${Loaded} from=${why}>
				${(/** @type {Why} */ w) => html`
					<div class="inset problems">
						<${Notice} tone=${toneOf(w, isBehind(w), !blindSpot)} title=${prose(isBehind(w) ? `nothing blocks the ${kindOf({ kind })}, but it is ${duration(seconds)} behind` : w.what)}>
							${[isBehind(w) && w.what, w.do, w.also, blindSpot].map((text) => text && html`<p>${prose(text)}</p>`)}
						<//>
						${w.more?.map((f) => html`<${Notice} tone=${f.severity} title=${prose(f.what)}><p>${prose(f.do ?? '')}</p><//>`)}
					</div>`}
			<//>
			<div class="inset last"><${Command} line=${command('why', [topic], { [kind]: name })} /></div>
		<//>
		${behindTransaction && html`<${KafkaTransactions} topic=${topic} group=${kind === 'kafka-group' ? name : undefined} />`}`;
}
