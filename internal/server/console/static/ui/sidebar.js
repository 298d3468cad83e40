import { request } from '../lib/api.js';
import { plural } from '../lib/format.js';
import { asApiError } from '../lib/poll.js';
import { useSession } from '../lib/session.js';
import { html, useEffect, useState } from '../lib/view.js';
import { Icon } from './icon.js';
import { Palette } from './palette.js';
import { toast } from './toast.js';

const pages = ['Overview', 'Topics', 'Queues', 'Groups', 'Nodes', 'Clients', 'Access'].map((label) => {
	const id = label.toLowerCase();
	return { id, label, href: id === 'overview' ? '#/' : `#/${id}` };
});

const themeKey = 'quire-theme';

/** Applies the theme that the user has chosen, if any. Otherwise the style sheet follows the system. */
export function restoreTheme() {
	try {
		document.documentElement.dataset.theme = localStorage.getItem(themeKey) ?? '';
	} catch {
		// Storage is disabled.
	}
}

function toggleTheme() {
	const { dataset } = document.documentElement;
	const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
	const next = (dataset.theme || system) === 'dark' ? 'light' : 'dark';
	dataset.theme = next === system ? '' : next;
	try {
		localStorage.setItem(themeKey, dataset.theme);
	} catch {
		// Storage is disabled, so the choice lasts until the page is loaded again.
	}
}

async function logOut() {
	try {
		await request('DELETE', 'login');
		location.reload();
	} catch (error) {
		toast(`You are still logged in: ${asApiError(error).message}`);
	}
}

/** Counts the problems that the overview lists. @param {import('../lib/types.js').Problem[]=} problems */
function problemBadge(problems) {
	if (!problems) return html`<span class="badge warning" title="The broker does not respond">?</span>`;
	const tone = problems.some((p) => p.severity === 'critical') ? 'critical' : 'warning';
	return problems.length > 0 && html`<span class="badge ${tone}" title=${plural(problems.length, 'problem')}>${problems.length}</span>`;
}

/** @param {{current: string}} props */
export function Sidebar({ current }) {
	const { me, health } = useSession();
	const [searching, setSearching] = useState(false);
	useEffect(() => {
		function onKeyDown(/** @type {KeyboardEvent} */ event) {
			if (document.querySelector('dialog[open]')) return;
			const typing = event.target instanceof Element && event.target.matches('input, textarea, select');
			if (event.key === 'k' && (event.ctrlKey || event.metaKey)) setSearching(true);
			else if (event.key === '/' && !typing) /** @type {HTMLElement | null} */ (document.querySelector('.filter input'))?.focus();
			else return;
			event.preventDefault();
		}
		addEventListener('keydown', onKeyDown);
		return () => removeEventListener('keydown', onKeyDown);
	}, []);
	return html`
		<aside class="sidebar">
			<a class="brand" href="#/"><img src="icon.svg" alt="" width="24" height="24" />Quire</a>
			<button type="button" class="button search" onClick=${() => setSearching(true)}>
				<${Icon} name="search" />Go to<kbd>Ctrl K</kbd>
			</button>
			<nav aria-label="Main">
				${pages.map(({ id, label, href }) => html`
					<a href=${href} aria-current=${id === current ? 'page' : undefined}>
						<${Icon} name=${id} />${label}
						${id === 'overview' && problemBadge(health.problems)}
					</a>`)}
			</nav>
			<footer>
				<div>
					<strong>${me.login_required ? me.name : 'No login'}</strong>
					<small>${[me.tenant !== 'default' && me.tenant, me.node, me.version].filter(Boolean).join(' · ')}</small>
				</div>
				${me.method === 'cookie' && html`<button type="button" class="button quiet" onClick=${logOut}>Log out</button>`}
				<button type="button" class="button quiet" aria-label="Switch between light and dark" title="Light or dark" onClick=${toggleTheme}>
					<${Icon} name="theme" />
				</button>
			</footer>
			${searching && html`<${Palette} pages=${pages} onClose=${() => setSearching(false)} />`}
		</aside>`;
}
