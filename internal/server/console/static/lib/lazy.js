// Pages that are loaded after the first view. Each module costs a request, which dominates the time to that view.
import { html, useEffect, useState } from './view.js';

/** @typedef {(props: any) => unknown} Page */

/** @type {(() => Promise<unknown>)[]} */
const loaders = [];

/**
 * Returns a component that renders the page once `load` has fetched it, and `placeholder` until then.
 * @param {() => Promise<Page>} load
 * @param {unknown} placeholder
 * @returns {Page}
 */
export function lazy(load, placeholder) {
	/** @type {Page | undefined} */
	let page;
	const fetchPage = async () => (page ??= await load());
	loaders.push(fetchPage);
	return (props) => {
		const [, setLoaded] = useState(false);
		const [failed, setFailed] = useState(false);
		useEffect(() => {
			if (!page) fetchPage().then(() => setLoaded(true), () => setFailed(true));
		}, []);
		if (failed) throw new Error('Its script could not be loaded. Reload the console.');
		return page ? html`<${page} ...${props} />` : placeholder;
	};
}

/** Loads all lazy pages, so that they still open if the node that serves the console stops later. */
export const preload = () => Promise.allSettled(loaders.map((load) => load()));
