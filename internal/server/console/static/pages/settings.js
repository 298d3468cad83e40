// A topic's settings, and the actions that delete its records.
import { path, post, request } from '../lib/api.js';
import { clock, plural, size } from '../lib/format.js';
import { navigate } from '../lib/router.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Card } from '../ui/page.js';
import { usePosition } from '../ui/position.js';
import { Settings } from '../ui/settings.js';
import { EraseKeysForm, ErasuresCard } from './erasures.js';

/** @param {import('../lib/types.js').TopicProps} props */
export function SettingsTab({ topic: { name, type, created, settings, records, bytes }, may }) {
	const route = path`topics/${name}`;
	async function remove() {
		await request('DELETE', route, { query: { confirm: name } });
		navigate('#/topics');
		return `Deleted ${name}`;
	}
	const actions = html`
		${type === 'log' && html`<${Action} label="Trim" title="Trim ${name}" kind="danger" permission=${may.manage}><${TrimForm} topic=${name} /><//>`}
		${type === 'log' && html`
			<${Action} label="Erase keys" title="Erase keys from ${name}" kind="danger" permission=${may.manage}><${EraseKeysForm} topic=${name} /><//>`}
		<${Action} label="Delete topic" title="Delete ${name}" kind="danger" permission=${may.manage}>
			<${Form} submit="Delete topic" confirm=${name} run=${remove} command=${command('topic delete', [name])}
				loses="This permanently deletes ${plural(records, 'record')} (${size(bytes)}), and the topic's groups, queues and dead letters." />
		<//>`;
	return html`
		${type === 'log' && may.manage.allowed && html`<${ErasuresCard} topic=${name} />`}
		<${Card} title="Settings" note="created ${clock(created)}" actions=${actions}>
			<${Settings} of="topic" values=${settings} permission=${may.manage} target=${{ route, subcommand: 'topic set', args: [name] }} />
		<//>
		<${Command} line=${command('topic describe', [name])} />`;
}

/** @param {{topic: string}} props */
function TrimForm({ topic }) {
	const route = path`topics/${topic}/trim`;
	const { fields, position, preview } = usePosition('Remove records before', [['end', 'The end: all records']], (before, signal) =>
		post(route, { query: { 'dry-run': true }, json: { before }, signal }),
	);
	// The preview's cursor removes exactly the records that the user was told about.
	const run = () => post(route, { json: { before: preview.before } }).then(() => `Trimmed ${plural(preview.records, 'record')}`);
	return html`
		<${Form} submit="Trim" run=${run} ready=${Boolean(preview)} confirm=${topic} command=${command('topic trim', [topic], { before: position })}
			loses=${preview && `This permanently removes ${plural(preview.records, 'record')}. Groups and queues that have not read them get a gap.`}>
			${fields}
		<//>`;
}
