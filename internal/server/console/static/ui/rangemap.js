// Draws the history of a topic's ranges. Each range is a tile that is shaded by its load, and a line follows the keys
// through splits and merges.
import { clock, rate, writeRate } from '../lib/format.js';
import { layOut, loadsOf, relativesOf } from '../lib/lineage.js';
import { withParams } from '../lib/router.js';
import { html, useMemo, useState } from '../lib/view.js';
import { useWidth } from './chart.js';

/**
 * @import {Change, Tile} from '../lib/lineage.js'
 * @import {Histogram, Topic} from '../lib/types.js'
 * @typedef {ReturnType<typeof layOut>} Layout
 */

const shades = 8;
/** The distance above and below a split or merge in which its branches bend. */
const bend = 18;
const footerHeight = 72;

/** @param {Tile} tile */
const centre = (tile) => (tile.left + tile.right) / 2;

/** @param {{topic: Topic, histogram: Histogram, whole: boolean, selected?: string}} props */
export function RangeMap({ topic, histogram, whole, selected }) {
	const [ref, width] = useWidth();
	const { layout, loads, peak } = useMemo(() => {
		const [from, to] = [Date.parse(histogram.from), Date.parse(histogram.to)];
		const placed = layOut(topic.ranges, { from, to, whole, left: 64, right: Math.max(width, 200), top: 24, height: 400 });
		const byTile = loadsOf(placed.tiles, histogram);
		return { layout: placed, loads: byTile, peak: [...byTile.values()].flat().reduce((max, l) => Math.max(max, l.rate), 0) };
	}, [topic, histogram, whole, width]);
	const related = layout.tiles.some((t) => t.id === selected) ? relativesOf(topic.ranges, selected ?? '') : null;
	const dim = (/** @type {Tile[]} */ ...tiles) => (related && !tiles.every((t) => related.has(t.id)) ? 'unrelated' : '');
	const active = layout.tiles.filter((t) => t.range.children.length === 0);
	const labelled = active.some((t) => t.right - t.left >= 64);

	const drawTile = (/** @type {Tile} */ tile) => {
		const [w, h] = [tile.right - tile.left, tile.bottom - tile.top];
		const gap = Math.min(w / 6, 2);
		const stops = (loads.get(tile.id) ?? []).map((l) => ({ offset: (layout.yAt(l.time) - tile.top) / h, shade: Math.ceil((shades * l.rate) / (peak || 1)) }));
		return html`
			<a key=${tile.id} class=${dim(tile)} href=${withParams({ range: tile.id === selected ? undefined : tile.id })}
				aria-label="Range ${tile.id}" aria-current=${tile.id === selected ? 'true' : undefined}>
				<linearGradient id="load-${tile.id}" x2="0" y2="1">
					${(stops.length > 0 ? stops : [{ offset: 0, shade: 0 }]).map((s) => html`<stop offset=${s.offset} class="shade-${s.shade}" />`)}
				</linearGradient>
				<rect class="tile ${tile.range.hot_key && tile.range.children.length === 0 ? 'hot' : ''}"
					x=${tile.left + gap} y=${tile.top + 2} width=${w - 2 * gap} height=${h - 4} rx=${Math.min(w / 4, 7)} fill="url(#load-${tile.id})" />
				${w > 28 + 14 * tile.id.length && html`<text class="name" x=${tile.left + 10} y=${tile.top + 19}>${tile.id}</text>`}
			</a>`;
	};
	return html`
		<div class="chart ranges">
			<div ref=${ref}>
				<svg width="100%" height=${layout.bottom + (labelled ? footerHeight : 16)} role="group" aria-label="History of the ranges">
					<${Axes} layout=${layout} />
					<${Crosshair} layout=${layout} loads=${loads} width=${width}>
						${layout.tiles.map(drawTile)}
						<g class="lineage">
							${layout.tiles.map((t) => t.right - t.left > 8 && html`<g class=${dim(t)}><path class="branch" d=${spine(t, layout)} /></g>`)}
							${layout.changes.map((c) => drawChange(c, dim))}
						</g>
					<//>
					${active.map((t) => html`<g class=${dim(t)}>${drawCurrentLoad(t, layout.bottom, Number(topic.settings.split_rate), active)}</g>`)}
				</svg>
			</div>
			<div class="legend">
				<span>0<i class="ramp" />${rate(peak)} records/s</span>
				${[['load-split', 'split by load'], ['split', 'other split'], ['merge', 'merge']].map(([origin = '', label]) => html`
					<span><svg width="14" height="14" aria-hidden="true">${drawMark(origin, 7, 7)}</svg>${label}</span>`)}
				<span class="faint">${layout.truncated && 'Older ranges are left out. '}Narrow and short-lived ranges are enlarged.</span>
			</div>
		</div>`;
}

/** Returns the straight part of a range's line. @param {Tile} tile @param {Layout} layout */
function spine(tile, { changes }) {
	const top = tile.top + (changes.some((c) => c.children.includes(tile)) ? bend : 10);
	return `M${centre(tile)} ${top}V${tile.bottom - (tile.range.children.length > 0 ? bend : 10)}`;
}

/** @param {Change} change @param {(...tiles: Tile[]) => string} dim */
function drawChange({ y, origin, parents, children }, dim) {
	const whole = origin === 'merge' ? children[0] : parents[0];
	if (!whole || whole.right - whole.left <= 16) return null;
	const curve = (/** @type {Tile} */ parent, /** @type {Tile} */ child) => {
		const [a, b] = [centre(parent), centre(child)];
		const r = Math.min(bend, Math.abs(b - a) / 2) * Math.sign(b - a);
		return html`<g class=${dim(parent, child)}><path class="branch" d="M${a} ${y - bend}Q${a} ${y} ${a + r} ${y}H${b - r}Q${b} ${y} ${b} ${y + bend}" /></g>`;
	};
	return html`
		${parents.flatMap((parent) => children.map((child) => curve(parent, child)))}
		<g class=${dim(whole)}>${drawMark(origin, centre(whole), origin === 'merge' ? y + bend - 4 : y - bend + 4)}</g>`;
}

/** @param {string} origin @param {number} x @param {number} y */
const drawMark = (origin, x, y) =>
	origin === 'merge'
		? html`<path class="mark" d="M${x} ${y - 6}l6 6-6 6-6-6z" />`
		: html`<circle class="mark ${origin === 'load-split' ? 'solid' : ''}" cx=${x} cy=${y} r=${origin === 'load-split' ? 5.5 : 4.5} />`;

/**
 * Draws an active range's write rate below its tile, as a part of the rate at which it splits.
 * @param {Tile} tile @param {number} y @param {number} splitRate @param {Tile[]} active
 */
function drawCurrentLoad({ range, left, right }, y, splitRate, active) {
	const [x, w, load] = [left + 2, Math.max(right - left - 4, 0), Number(range.bytes_per_second)];
	const limit = splitRate || Math.max(...active.map((t) => Number(t.range.bytes_per_second)), 1);
	return html`
		<rect class="meter track" x=${x} y=${y + 4} width=${w} height="4" rx="2" />
		<rect class="meter ${splitRate > 0 && load >= splitRate ? 'limit' : ''}" x=${x} y=${y + 4} width=${w * Math.min(load / limit, 1)} height="4" rx="2" />
		${w >= 60 && html`
			<svg x=${x} y=${y + 12} width=${w} height="60" class="clipped">
				<text class="figure" y="14">${writeRate(range)}</text>
				<text y="30">${range.leader && `led by ${range.leader}`}</text>
				${range.hot_key && html`<text class="hot-key" y="46">hot key ${typeof range.hot_key === 'string' && `“${range.hot_key.slice(0, 40)}”`}</text>`}
			</svg>`}`;
}

/** The intervals between the labels of the time axis, in seconds. */
const tickIntervals = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 10_800, 21_600, 86_400, 604_800, 2_592_000, 31_536_000];

/** @param {{layout: Layout}} props */
function Axes({ layout: { from, to, bottom, yAt, boundaries } }) {
	const interval = 1000 * (tickIntervals.find((seconds) => to - from <= 9000 * seconds) ?? (to - from) / 9000);
	const label = (/** @type {number} */ time) => {
		const [clockTime = '', date] = clock(time).split(' ').reverse();
		return interval >= 86_400_000 ? (date?.slice(5) ?? 'today') : clockTime;
	};
	const times = [];
	for (let time = Math.ceil(from / interval) * interval; yAt(time) < bottom - 20; time += interval) times.push(time);
	let previous = -Infinity;
	const spaced = boundaries.filter(({ x }, i) => {
		const fits = i === boundaries.length - 1 || (x - previous > 56 && (boundaries.at(-1)?.x ?? 0) - x > 56);
		if (fits) previous = x;
		return fits;
	});
	return html`
		<text y="14">keys</text>
		${spaced.map(({ x, fraction }) => html`
			<text x=${x} y="14" text-anchor=${fraction === 0 ? 'start' : fraction === 1 ? 'end' : 'middle'}>${rate(100 * fraction)}%</text>`)}
		${times.map((time) => html`<text y=${yAt(time) + 10}>${label(time)}</text><line class="grid" x1="0" x2="60" y1=${yAt(time) - 2} y2=${yAt(time) - 2} />`)}
		<text class="figure" y=${bottom + 10}>now</text>`;
}

/**
 * Shows the time and the load under the pointer. It has its own state, so that moving the pointer does not redraw the
 * tiles, which are its children.
 * @param {{layout: Layout, loads: ReturnType<typeof loadsOf>, width: number, children: unknown}} props
 */
function Crosshair({ layout, loads, width, children }) {
	const [at, setAt] = useState(/** @type {{x: number, y: number} | null} */ (null));
	function onPointerMove(/** @type {PointerEvent & {currentTarget: SVGElement}} */ event) {
		const box = event.currentTarget.ownerSVGElement?.getBoundingClientRect();
		if (box) setAt({ x: event.clientX - box.left, y: event.clientY - box.top });
	}
	function draw(/** @type {{x: number, y: number}} */ { x, y }) {
		const tile = layout.tiles.find((t) => x >= t.left && x < t.right && y >= t.top && y < t.bottom);
		if (!tile) return null;
		const time = layout.timeAt(y);
		const nearest = loads.get(tile.id)?.toSorted((a, b) => Math.abs(a.time - time) - Math.abs(b.time - time))[0];
		const text = `Range ${tile.id} · ${clock(time)} · ${rate(nearest?.rate ?? 0)} records/s`;
		const w = 6.2 * text.length + 12;
		const left = Math.max(Math.min(x + 12, width - w), 0);
		return html`
			<g class="pointer">
				<line x1="64" x2=${width} y1=${y} y2=${y} />
				<rect x=${left} y=${y - 32} width=${w} height="24" rx="6" />
				<text x=${left + w / 2} y=${y - 16} text-anchor="middle">${text}</text>
			</g>`;
	}
	return html`<g onPointerMove=${onPointerMove} onPointerLeave=${() => setAt(null)}>${children}</g>${at && draw(at)}`;
}
