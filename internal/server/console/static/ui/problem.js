// Displays what is wrong, its cause and its remedy.
import { sentence } from '../lib/format.js';
import { topicLink } from '../lib/router.js';
import { html } from '../lib/view.js';
import { Facts } from './page.js';
import { Notice, prose } from './states.js';

/** @import {Problem} from '../lib/types.js' */

/** @param {{of: Problem}} props */
export function ProblemNotice({ of: { kind, severity, summary, cause, remedy, node, topic, href } }) {
	// The page of nodes shows nothing about the bucket.
	const link = href ?? (topic ? topicLink(topic, 'ranges') : node && !kind?.startsWith('bucket_') && '#/nodes');
	return html`
		<${Notice} tone=${severity} title=${html`${link && html`<a href=${link}>Inspect</a>`}${sentence(summary).replace(/\.$/, '')}`}>
			<${Facts} of=${[['Cause', cause && prose(cause)], ['Remedy', remedy && prose(remedy)]]} />
		<//>`;
}
