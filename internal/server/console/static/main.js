// The entry point: logs in, and renders the page that the URL names.
import { events, get } from './lib/api.js';
import { useHealth } from './lib/health.js';
import { lazy, preload } from './lib/lazy.js';
import { usePoll } from './lib/poll.js';
import { useRoute } from './lib/router.js';
import { SessionContext, useCluster, useSession } from './lib/session.js';
import { html, render, useEffect, useErrorBoundary, useRef, useState } from './lib/view.js';
import { LoginPage } from './pages/login.js';
import { NodesPage } from './pages/nodes.js';
import { OverviewPage } from './pages/overview.js';
import { ReadersPage } from './pages/readers.js';
import { TopicsPage } from './pages/topics.js';
import { restoreTheme, Sidebar } from './ui/sidebar.js';
import { Empty, Failure, Loading, Notice } from './ui/states.js';
import { Toasts } from './ui/toast.js';

/** Milliseconds after which the remaining pages are loaded. */
const preloadDelay = 1000;

const loading = html`<${Loading} />`;
const AccessPage = lazy(async () => (await import('./pages/access.js')).AccessPage, loading);
const ClientsPage = lazy(async () => (await import('./pages/clients.js')).ClientsPage, loading);
const GroupPage = lazy(async () => (await import('./pages/group.js')).GroupPage, loading);
const QueuePage = lazy(async () => (await import('./pages/queue.js')).QueuePage, loading);
const TopicPage = lazy(async () => (await import('./pages/topic.js')).TopicPage, loading);

/** Returns the sidebar's entry and the page for a path. @param {string[]} parts @returns {[string, unknown]} */
function resolve([section = 'overview', topic, tab, name]) {
	if (section === 'topics' && topic) {
		if (tab === 'queues' && name) return [tab, html`<${QueuePage} topic=${topic} name=${name} />`];
		if (tab === 'groups' && name) return [tab, html`<${GroupPage} topic=${topic} name=${name} />`];
		if (tab === 'kafka-groups' && name) return ['groups', html`<${GroupPage} topic=${topic} name=${name} kafka />`];
		return [section, html`<${TopicPage} name=${topic} tab=${tab} />`];
	}
	const pages = new Map([
		['overview', html`<${OverviewPage} />`],
		['topics', html`<${TopicsPage} />`],
		['queues', html`<${ReadersPage} kind="queue" />`],
		['groups', html`<${ReadersPage} kind="group" />`],
		['nodes', html`<${NodesPage} />`],
		['clients', html`<${ClientsPage} />`],
		['access', html`<${AccessPage} />`],
	]);
	return [section, pages.get(section) ?? html`<${Empty} title="No such page"><a href="#/">Go to the overview</a><//>`];
}

/** Reports that the node that served the page does not respond, and links to the other nodes. */
function Disconnected() {
	const { me, cluster } = useSession();
	if (cluster.error?.status !== 0) return null;
	const others = cluster.data?.nodes.filter((n) => n.node !== me.node).map((n) => n.http) ?? me.http ?? [];
	const links = others.filter((address) => address && address !== location.host).slice(0, 5);
	return html`
		<${Notice} tone="critical" title="${me.node ? `Node ${me.node}` : 'The broker'}, which serves this console, does not respond.">
			<p>It has stopped, or the network to it is down. The figures below are stale. The console keeps trying.</p>
			${links.length > 0 && html`
				<p class="links">Other nodes: ${links.map((address) => html`<a href="${me.login_required ? 'https' : 'http'}://${address}/console/${location.hash}">${address}</a>`)}</p>`}
		<//>`;
}

/** Keeps the navigation usable if a page fails to render. @param {{children: unknown}} props */
function Boundary({ children }) {
	const [error] = useErrorBoundary(reportError);
	return error ? html`<${Notice} tone="critical" title="This page failed to render."><p>${String(error)}</p><//>` : children;
}

/** @param {{me: import('./lib/types.js').Identity}} props */
function Shell({ me }) {
	const { parts, params } = useRoute();
	const [section, page] = resolve(parts);
	const status = useCluster(me, section === 'overview' || section === 'nodes' ? 1000 : 3000);
	const health = useHealth(me, status.cluster, section === 'overview' ? params.from : undefined, section === 'overview' ? 3000 : 10_000);
	// The tabs of a topic are one page, so that its header stays in place.
	const pageKey = JSON.stringify(parts.length === 3 ? parts.slice(0, 2) : parts);
	const main = useRef(/** @type {HTMLElement | null} */ (null));
	useEffect(() => {
		if (!document.querySelector('dialog[open]')) main.current?.focus({ preventScroll: true });
		scrollTo(0, 0);
	}, [pageKey]);
	return html`
		<${SessionContext.Provider} value=${{ me, health, ...status }}>
			<div class="shell">
				<${Sidebar} current=${section} />
				<main ref=${main} class="stack" tabindex="-1"><${Disconnected} /><${Boundary} key=${pageKey}>${page}<//></main>
			</div>
			<${Toasts} />
		<//>`;
}

function App() {
	const [loggedOut, setLoggedOut] = useState(false);
	useEffect(() => events.addEventListener('unauthorized', () => setLoggedOut(true)), []);
	return loggedOut ? html`<${LoginPage} onLogin=${() => setLoggedOut(false)} />` : html`<${Authenticated} />`;
}

function Authenticated() {
	const { data: me, error } = usePoll((signal) => get('whoami', { signal }), [], 10_000);
	if (me) return html`<${Shell} me=${me} />`;
	return html`<main class="centered">${error ? html`<${Failure} error=${error} />` : html`<${Loading} />`}</main>`;
}

restoreTheme();
render(html`<${App} />`, document.body);
setTimeout(preload, preloadDelay);
