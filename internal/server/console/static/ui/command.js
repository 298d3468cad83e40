import { html, useEffect, useRef, useState } from '../lib/view.js';
import { Icon } from './icon.js';

/** Shows a command line, or other text to copy. @param {{line: string, label?: string}} props */
export function Command({ line, label = 'Equivalent command' }) {
	const code = useRef(/** @type {HTMLElement | null} */ (null));
	const [copied, setCopied] = useState(false);
	useEffect(() => setCopied(false), [line]);
	async function copy() {
		try {
			await navigator.clipboard.writeText(line);
			setCopied(true);
		} catch {
			// Pages without HTTPS have no clipboard. Selected text can still be copied with the keyboard.
			if (code.current) getSelection()?.selectAllChildren(code.current);
		}
	}
	return html`
		<div class="command ${line.startsWith('quire ') ? 'prompt' : ''}" role="group" aria-label=${label}>
			<code ref=${code} tabindex=${line.length > 120 ? 0 : undefined}>${line}</code>
			<button type="button" class="button quiet" aria-label=${copied ? 'Copied' : 'Copy'} title="Copy" onClick=${copy}>
				<${Icon} name=${copied ? 'ok' : 'copy'} />
			</button>
		</div>`;
}
