import { currentRoute, navigate, useRoute, withParams } from '../lib/router.js';
import { html, useEffect, useRef } from '../lib/view.js';
import { Icon } from './icon.js';

const typingDelay = 250;

/** Returns the changes that remove the cursor of a later page. A time that the user has chosen stays. */
function firstPage() {
	const { before } = currentRoute().params;
	return { from: undefined, before: /^\d{4}-/.test(before ?? '') ? before : undefined };
}

/**
 * A search field whose text is a parameter of the URL. A change returns to the first page. With `onEnter`, the text
 * applies only once it is complete, because a partial one would be an error.
 * @param {{param: string, label: string, placeholder?: string, onEnter?: boolean}} props
 */
export function Filter({ param, label, placeholder = label, onEnter }) {
	const value = useRoute().params[param] ?? '';
	const input = useRef(/** @type {HTMLInputElement | null} */ (null));
	const timer = useRef(0);
	useEffect(() => {
		if (input.current && timer.current === 0) input.current.value = value; // unless the user has typed on
	}, [value]);
	useEffect(() => () => clearTimeout(timer.current), []);

	function apply() {
		clearTimeout(timer.current);
		timer.current = 0;
		const text = input.current?.value ?? '';
		if (text !== value) navigate(withParams({ ...firstPage(), [param]: text || undefined }), true);
	}
	function onInput() {
		clearTimeout(timer.current);
		timer.current = onEnter && input.current?.value ? 0 : setTimeout(apply, typingDelay);
	}
	return html`
		<label class="filter">
			<${Icon} name="search" />
			<input ref=${input} type="search" aria-label=${label} placeholder=${placeholder} spellcheck=${false}
				onInput=${onInput} onChange=${apply} />
		</label>`;
}
