import { html, useEffect, useState } from '../lib/view.js';
import { Icon } from './icon.js';

const messages = new EventTarget();
const displayTime = 5000;

/** Shows a short confirmation. @param {string} text */
export const toast = (text) => messages.dispatchEvent(new CustomEvent('show', { detail: text }));

export function Toasts() {
	const [text, setText] = useState('');
	useEffect(() => {
		let timer = 0;
		messages.addEventListener('show', (event) => {
			setText(/** @type {CustomEvent<string>} */ (event).detail);
			clearTimeout(timer);
			timer = setTimeout(() => setText(''), displayTime);
		});
	}, []);
	return html`<div role="status">${text && html`<p class="toast"><${Icon} name="ok" />${text}</p>`}</div>`;
}
