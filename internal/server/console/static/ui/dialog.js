import { html, useEffect, useRef } from '../lib/view.js';
import { Icon } from './icon.js';

/**
 * A modal dialog, open while it is rendered. The browser traps the focus, closes it on Escape and restores the focus.
 * @param {{title: string, kind?: string, onClose: () => void, children: import('../lib/view.js').Content}} props
 */
export function Dialog({ title, kind = '', onClose, children }) {
	const element = useRef(/** @type {HTMLDialogElement | null} */ (null));
	// This runs after every render, because a dialog stops being modal when the table row that contains it moves.
	useEffect(() => {
		const dialog = element.current;
		if (!dialog || dialog.matches(':modal')) return;
		dialog.close();
		dialog.showModal();
		/** @type {HTMLElement | null} */ (dialog.querySelector('input, textarea, select'))?.focus();
	});
	useEffect(() => {
		const dialog = element.current;
		return () => dialog?.close();
	}, []);
	function onCancel(/** @type {Event} */ event) {
		event.preventDefault();
		onClose();
	}
	// A form keeps what the user has typed. Other dialogs close on a click on the backdrop.
	const onMouseDown = (/** @type {Event} */ event) => kind !== '' && event.target === element.current && onClose();
	return html`
		<dialog ref=${element} class=${kind} aria-label=${title} onCancel=${onCancel} onMouseDown=${onMouseDown}>
			<div class="stack">
				<header>
					<h2>${title}</h2>
					<button type="button" class="button quiet" aria-label="Close" onClick=${onClose}><${Icon} name="close" /></button>
				</header>
				${children}
			</div>
		</dialog>`;
}
