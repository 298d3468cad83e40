// The console keeps its whole location after "#", so the broker serves one page and any path prefix works.
import { encodeQuery, path } from './api.js';
import { useEffect, useState } from './view.js';

/** @typedef {import('./api.js').Query} Query */

/** Returns the current path segments and parameters. */
export function currentRoute() {
	const [, pathname = '', search = ''] = /^#?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
	/** @type {Record<string, string | undefined>} */
	const params = Object.fromEntries(new URLSearchParams(search));
	return { pathname, params, parts: pathname.split('/').filter(Boolean).map(decodeSegment) };
}

/** @param {string} segment */
function decodeSegment(segment) {
	try {
		return decodeURIComponent(segment);
	} catch {
		return segment; // a damaged link leads to "not found"
	}
}

/** Returns the current route, and renders the component again when it changes. */
export function useRoute() {
	const [, setHash] = useState(location.hash);
	useEffect(() => {
		const update = () => setHash(location.hash);
		update();
		addEventListener('hashchange', update);
		return () => removeEventListener('hashchange', update);
	}, []);
	return currentRoute();
}

/** Returns a link to the current view with some parameters changed. @param {Query} changes */
export function withParams(changes) {
	const { pathname, params } = currentRoute();
	return `#${pathname || '/'}${encodeQuery({ ...params, ...changes })}`;
}

/** @param {string} href */
export function navigate(href, replace = false) {
	if (replace) location.replace(href);
	else location.assign(href);
}

/** @param {string} topic @param {Query} query */
export const topicLink = (topic, tab = '', query = {}) => path`#/topics/${topic}` + (tab && `/${tab}`) + encodeQuery(query);

/** @param {{topic: string, kind: string, name: string}} reader */
export const readerLink = ({ topic, kind, name }) => path`#/topics/${topic}/${kind}s/${name}`;
