import { html } from '../lib/view.js';

/** Outlines on a grid of 16 by 16. */
const paths = {
	overview: 'M1.5 8.5h3l2-5.5 3 10 2-4.5h3',
	topics: 'M2.5 3.5h11M2.5 8h11M2.5 12.5h7',
	queues: 'M2 9.5 4 3h8l2 6.5V13H2zM2 9.5h3.5l1 1.5h3l1-1.5H14',
	groups: 'M6 7.5a2.2 2.2 0 1 0 0-4.4 2.2 2.2 0 0 0 0 4.4M1.8 13c.3-4.2 8.1-4.2 8.4 0M10.5 3.3c2.2.7 2.2 3.3 0 4M12 9.8c1.3.5 2.1 1.6 2.2 3.2',
	nodes: 'M2.5 2.5h11v4.5h-11zM2.5 9h11v4.5h-11zM5 4.750h.1M5 11.250h.1',
	clients: 'M5.5 2v3M10.5 2v3M3.5 5h9v2.5a4.5 4 0 0 1-9 0zM8 11.5V14',
	access: 'M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2',
	search: 'M7 11.5a4.5 4.5 0 1 0 0-9 4.5 4.5 0 0 0 0 9M10.5 10.5l3 3',
	copy: 'M5.5 5.5h8v8h-8zM10.5 3V2.5h-8v8H3',
	ok: 'M3 8.5 6.5 12 13 4.5',
	info: 'M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12M8 7.5V11M8 5v.1',
	warning: 'M8 2.2 14.3 13.3H1.7zM8 6.5v3M8 11.4v.1',
	critical: 'M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12M8 5v3.5M8 11v.1',
	close: 'M4 4l8 8M12 4l-8 8',
	play: 'M5 3l8 5-8 5z',
	pause: 'M5.5 3.5v9M10.5 3.5v9',
	plus: 'M8 3v10M3 8h10',
	theme: 'M8 14A6 6 0 1 0 8 2a6 6 0 0 0 0 12M8 2v12M8 5.5l3-2.5M8 9l5.2-4M8 12.5 14 8',
};

/** @param {{name: keyof paths}} props */
export const Icon = ({ name }) => html`<svg class="icon" viewBox="0 0 16 16" aria-hidden="true"><path d=${paths[name]} /></svg>`;
