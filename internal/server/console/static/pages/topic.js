// The frame of a topic's tabs.
import { get, path } from '../lib/api.js';
import { plural, size } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { topicLink } from '../lib/router.js';
import { usePermissions } from '../lib/session.js';
import { html } from '../lib/view.js';
import { KafkaTransactions } from '../ui/kafkatxns.js';
import { Badge, Header, Tabs } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { KeysTab } from './keys.js';
import { activeRanges, RangesTab } from './ranges.js';
import { ReadersTab } from './readers.js';
import { RecordsTab } from './records.js';
import { SettingsTab } from './settings.js';

/** @import {Topic, TopicPermissions} from '../lib/types.js' */

/** @type {[string, string, Function][]} */
const allTabs = [
	['keys', 'Keys', KeysTab],
	['records', 'Records', RecordsTab],
	['ranges', 'Ranges', RangesTab],
	['readers', 'Groups and queues', ReadersTab],
	['settings', 'Settings', SettingsTab],
];

/** @param {{name: string, tab?: string}} props */
export function TopicPage({ name, tab }) {
	/** @type {import('../lib/poll.js').Polled<Topic>} */
	const described = usePoll((signal) => get(path`topics/${name}`, { query: { segments: 'false' }, signal }), [name], 3000);
	const permissions = usePermissions(name);
	const topic = described.error?.status === 404 ? undefined : described.data;
	return html`
		<${Header} title=${name} crumbs=${[['Topics', '#/topics']]} badges=${topic && html`<${Badge}>${topic.type}<//>`}
			lead=${topic && !described.stale ? summarize(topic) : '\u00a0'} />
		<${Loaded} from=${permissions.data || described.error ? described : { error: permissions.error }}>
			${(/** @type {Topic} */ data) => permissions.data && renderTabs(data, permissions.data, tab)}
		<//>`;
}

/** @param {Topic} topic */
function summarize(topic) {
	const { tiering } = topic;
	const tiers = tiering ? ` (${size(tiering.local_bytes)} on the nodes, ${size(tiering.bucket_bytes)} in the bucket)` : '';
	return [plural(topic.records, 'record'), size(topic.bytes) + tiers, plural(activeRanges(topic).length, 'range')].join(' · ');
}

/** @param {Topic} topic @param {TopicPermissions} may @param {string=} requested */
function renderTabs(topic, may, requested) {
	const tabs = allTabs.filter(([id]) => id !== 'keys' || topic.type !== 'log' || topic.settings.key_index === 'true');
	const [current, , Tab] = tabs.find(([id]) => id === (requested ?? id)) ?? [];
	return html`
		${Number(topic.settings.partitions) > 0 && html`<${KafkaTransactions} topic=${topic.name} />`}
		<${Tabs} tabs=${tabs.map(([id, label]) => [id, label, topicLink(topic.name, id)])} current=${current} />
		${Tab ? html`<${Tab} topic=${topic} may=${may} />` : html`<${Empty} title="No such tab">Choose one above.<//>`}`;
}
