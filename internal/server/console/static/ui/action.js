// Everything that changes state goes through a Form in the dialog of an Action.
import { events } from '../lib/api.js';
import { asApiError } from '../lib/poll.js';
import { createContext, html, useContext, useId, useState } from '../lib/view.js';
import { Command } from './command.js';
import { Dialog } from './dialog.js';
import { Icon } from './icon.js';
import { Failure, Notice } from './states.js';
import { toast } from './toast.js';

/**
 * @import {Content} from '../lib/view.js'
 * @import {Permission} from '../lib/types.js'
 */

const CloseContext = createContext(() => {});

/**
 * A button that opens its children in a dialog. Without the permission it is disabled, but stays focusable, so that
 * keyboard users can also read which permission is missing.
 * @param {{label: string, title?: string, kind?: string, icon?: string, permission?: Permission, children: Content}} props
 */
export function Action({ label, title = label, kind = '', icon, permission, children }) {
	const [open, setOpen] = useState(false);
	const close = () => setOpen(false);
	const hint = useId();
	const forbidden = permission?.allowed === false;
	return html`
		<span class="action">
			<button type="button" class="button ${kind}" aria-disabled=${forbidden} aria-describedby=${forbidden ? hint : undefined}
				onClick=${() => setOpen(!forbidden)}>
				${icon && html`<${Icon} name=${icon} />`}${label}
			</button>
			${forbidden && html`<span id=${hint} role="tooltip">Needs ${permission.needs}</span>`}
			${open && html`
				<${Dialog} title=${title} onClose=${close}><${CloseContext.Provider} value=${close}>${children}<//><//>`}
		</span>`;
}

/**
 * Confirms and runs an action. `run` returns the message for the user, or nothing to keep the dialog open. `loses`
 * marks the action as destructive and states what is lost. `confirm` is a name that the user must type.
 * @param {{submit: string, command: string, run: () => Promise<string | void>, loses?: Content, confirm?: string,
 *   ready?: boolean, children?: Content}} props
 */
export function Form({ submit, command, run, loses, confirm, ready = true, children }) {
	const close = useContext(CloseContext);
	const [busy, setBusy] = useState(false);
	const [error, setError] = useState(/** @type {Error | null} */ (null));
	const [typed, setTyped] = useState('');
	const enabled = ready && !busy && (confirm === undefined || typed === confirm);

	async function onSubmit(/** @type {Event} */ event) {
		event.preventDefault();
		if (!enabled) return;
		setBusy(true);
		setError(null);
		try {
			const message = await run();
			if (message) {
				toast(message);
				close();
			}
		} catch (failure) {
			setError(asApiError(failure));
		}
		setBusy(false);
		events.dispatchEvent(new Event('changed')); // a failed action may have been applied in part
	}
	return html`
		<form class="stack" onSubmit=${onSubmit}>
			${children}
			${loses && html`<${Notice} tone="warning" title=${loses} />`}
			${confirm !== undefined && html`<${Field} label="Type ${confirm} to confirm" value=${typed} set=${setTyped} />`}
			${error && html`<${Failure} error=${error} />`}
			<${Command} line=${command} />
			<footer class="actions">
				<button type="button" class="button" onClick=${close}>Cancel</button>
				<button type="submit" class="button ${loses ? 'destructive' : 'primary'}" disabled=${!enabled}>${busy ? 'Working…' : submit}</button>
			</footer>
		</form>`;
}

/**
 * A labelled input: a text area if `rows` is set, and a list if `options` is.
 * @param {{label: string, value: string, set: (value: string) => void, help?: Content, rows?: number,
 *   options?: [string, string][], placeholder?: string, type?: string}} props
 */
export function Field({ label, value, set, help, rows, options, placeholder, type = 'text' }) {
	const id = useId();
	const onInput = (/** @type {{currentTarget: HTMLInputElement}} */ event) => set(event.currentTarget.value);
	const shared = { id, value, onInput, placeholder, spellcheck: false, autocomplete: 'off', 'aria-describedby': `${id}-help` };
	return html`
		<div class="field">
			<label for=${id}>${label}</label>
			${options
				? html`<select ...${shared}>${options.map(([option, text]) => html`<option value=${option}>${text}</option>`)}</select>`
				: rows
					? html`<textarea rows=${rows} ...${shared} />`
					: html`<input type=${type} ...${shared} />`}
			<small id="${id}-help">${help}</small>
		</div>`;
}

/** Returns the non-empty lines of a text area. @param {string} text */
export const lines = (text) => text.split('\n').map((line) => line.trim()).filter(Boolean);
