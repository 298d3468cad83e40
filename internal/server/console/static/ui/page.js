// The building blocks of a page.
import { visible } from '../lib/text.js';
import { html, useEffect } from '../lib/view.js';

/** @import {Content} from '../lib/view.js' */

/** @param {{title: string, crumbs?: [string, string][], badges?: Content, lead?: Content, children?: Content}} props */
export function Header({ title, crumbs = [], badges, lead, children }) {
	useEffect(() => void (document.title = `${visible(title)} · Quire`), [title]);
	return html`
		<header class="page-header">
			<div>
				<div class="title">
					${crumbs.map(([label, href]) => html`<a class="crumb" href=${href}>${label}</a>`)}
					<h1>${title}</h1>
					${badges}
				</div>
				${lead && html`<p class="muted">${lead}</p>`}
			</div>
			<div class="actions">${children}</div>
		</header>`;
}

/** @param {{title?: string, note?: Content, actions?: Content, children: Content}} props */
export const Card = ({ title, note, actions, children }) => html`
	<section class="card" aria-label=${title}>
		${title && html`<header><h2>${title}</h2><span class="muted">${note}</span><div class="actions">${actions}</div></header>`}
		${children}
	</section>`;

/** Links between views, each as [id, label, href]. @param {{tabs: [string, string, string][], current: string, compact?: boolean}} props */
export const Tabs = ({ tabs, current, compact }) => html`
	<nav class=${compact ? 'segments' : 'tabs'}>
		${tabs.map(([id, label, href]) => html`<a href=${href} aria-current=${id === current ? 'page' : undefined}>${label}</a>`)}
	</nav>`;

/** @param {{tone?: string, children: Content}} props */
export const Badge = ({ tone = '', children }) => html`<span class="badge ${tone}">${children}</span>`;

/** @param {{label: string, value: Content, note?: Content, tone?: string}} props */
export const Stat = ({ label, value, note, tone = '' }) => html`
	<div class="stat ${tone}" role="group" aria-label=${label}><span>${label}</span><strong>${value}</strong><small>${note}</small></div>`;

/** A list of names and values. Entries without a value are left out. @param {{of: [string, Content][]}} props */
export const Facts = ({ of }) => html`
	<dl class="facts">${of.map(([name, value]) => (value || value === 0) && html`<dt>${name}</dt><dd>${value}</dd>`)}</dl>`;

/** @param {{value: number, max: number, tone?: string}} props */
export const Bar = ({ value, max, tone = '' }) => html`
	<svg class="bar ${tone}" aria-hidden="true">
		<rect width="100%" height="100%" rx="3" />
		<rect width="${value > 0 ? Math.max((100 * value) / max, 3) : 0}%" height="100%" rx="3" />
	</svg>`;
