// Chooses a position in a topic, and previews what moving there would do.
import { useDebounced, usePoll } from '../lib/poll.js';
import { html, useState } from '../lib/view.js';
import { Field } from './action.js';
import { Failure, Loading } from './states.js';

/**
 * Returns the fields for choosing a position, the position, and its preview once that has arrived.
 * @template T
 * @param {string} label
 * @param {[string, string][]} presets the fixed positions to offer, beside a time or a cursor
 * @param {(position: string, signal: AbortSignal) => Promise<T>} dryRun
 */
export function usePosition(label, presets, dryRun) {
	const [choice, setChoice] = useState('');
	const [text, setText] = useState('1h');
	const position = choice || text.trim();
	const settled = useDebounced(position);
	const { data, error } = usePoll(async (signal) => (settled === '' ? undefined : dryRun(settled, signal)), [settled], 0);
	const preview = settled === position && !error ? data : undefined;
	const fields = html`
		<${Field} label=${label} value=${choice} set=${setChoice} options=${[['', 'A time or a cursor'], ...presets]} />
		${choice === '' && html`
			<${Field} label="Time or cursor" value=${text} set=${setText} help="An age such as 90m, a time in UTC such as 2026-12-24 08:00, or a cursor." />`}
		${error ? html`<${Failure} error=${error} />` : position !== '' && !preview && html`<${Loading} />`}`;
	return { fields, position, preview };
}
