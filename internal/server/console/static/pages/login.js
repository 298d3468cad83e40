import { ApiError, get, post } from '../lib/api.js';
import { asApiError } from '../lib/poll.js';
import { html, useEffect, useState } from '../lib/view.js';
import { Field } from '../ui/action.js';
import { Command } from '../ui/command.js';
import { Failure } from '../ui/states.js';

/** Logs in, and checks that the cookie comes back: a browser drops it without an error. @param {string} token */
async function logIn(token) {
	await post('login', { json: { token } });
	await get('whoami').catch((/** @type {ApiError} */ error) => {
		if (error.status !== 401) throw error;
		const hint = location.protocol === 'https:'
			? 'allow cookies for this site, and check that any proxy passes on the headers Set-Cookie and Cookie'
			: 'browsers keep the cookie only over HTTPS: open the console with an https:// address, or run `quire console`';
		throw new ApiError(401, { detail: 'the token is valid, but the login cookie was dropped', hint });
	});
}

/** Exchanges a token for a session cookie. The page does not store the token. @param {{onLogin: () => void}} props */
export function LoginPage({ onLogin }) {
	const [token, setToken] = useState('');
	const [error, setError] = useState(/** @type {Error | null} */ (null));
	useEffect(() => {
		document.title = 'Log in · Quire';
		document.querySelector('input')?.focus();
	}, []);
	function onSubmit(/** @type {Event} */ event) {
		event.preventDefault();
		logIn(token.trim()).then(onLogin, (failure) => setError(asApiError(failure)));
	}
	return html`
		<main class="centered">
			<div class="title"><img src="icon.svg" alt="" width="32" height="32" /><h1>Log in to Quire</h1></div>
			<form class="stack" onSubmit=${onSubmit}>
				<${Field} label="Token" type="password" value=${token} set=${setToken} placeholder="quire://…"
					help="Paste your credential URL, the NAME.TOKEN part of it, or a token of your identity provider." />
				${error && html`<${Failure} error=${error} />`}
				<button type="submit" class="button primary" disabled=${token.trim() === ''}>Log in</button>
			</form>
			<p class="muted">No token yet? An administrator can create one:</p>
			<${Command} line="quire access create NAME --role monitor --allow 'read:*'" />
		</main>`;
}
