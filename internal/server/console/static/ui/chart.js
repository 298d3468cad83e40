// Small SVG charts. They are drawn in pixels, so that text keeps its size in any window.
import { clock, count, plural } from '../lib/format.js';
import { html, useEffect, useRef, useState } from '../lib/view.js';

/** Returns a ref for an element, and the element's width. */
export function useWidth() {
	const ref = useRef(/** @type {HTMLElement | null} */ (null));
	const [width, setWidth] = useState(0);
	useEffect(() => {
		const measure = () => setWidth(ref.current?.clientWidth ?? 0);
		const observer = new ResizeObserver(() => requestAnimationFrame(measure));
		if (ref.current) observer.observe(ref.current);
		measure();
		return () => observer.disconnect();
	}, []);
	return /** @type {const} */ ([ref, width]);
}

/** Rounds up to a number whose half is round too. @param {number} n */
function roundUp(n) {
	const unit = 10 ** Math.floor(Math.log10(n));
	return unit * ([2, 4, 6, 8].find((step) => step * unit >= n) ?? 10);
}

/** Samples that are further apart are not joined, because nothing is known about the time between them. */
const maxSampleGap = 10_000;
const minSpan = 30_000;

/**
 * Draws sampled figures over time. The legend shows the latest values, or those under the pointer.
 * @param {{samples: import('../lib/poll.js').Sample[], names: string[], format: (n: number) => string,
 *   binary?: boolean, note?: string}} props With `binary`, the axis ends at a power of two. `note` names the period.
 */
export function LineChart({ samples, names, format, binary, note = 'sampled while the console is open' }) {
	const [ref, width] = useWidth();
	const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
	const end = samples.at(-1)?.time ?? Date.now();
	const span = Math.max(end - (samples[0]?.time ?? end), minSpan);
	const highest = Math.max(2, ...samples.flatMap((s) => s.values.slice(0, names.length)));
	const max = binary ? 2 ** Math.ceil(Math.log2(highest)) : roundUp(highest);
	const [left, top, bottom] = [12 + 7 * format(max).length, 8, 128];
	const x = (/** @type {number} */ time) => width - 4 - ((end - time) / span) * (width - 4 - left);
	const y = (/** @type {number} */ value) => bottom - (value / max) * (bottom - top);
	const shown = (pointer !== null && samples.find((s) => x(s.time) >= pointer)) || samples.at(-1);

	/** @type {(typeof samples)[]} */
	const runs = [];
	samples.forEach((s, i) => (i === 0 || (!s.joined && s.time - (samples[i - 1]?.time ?? 0) > maxSampleGap) ? runs.push([s]) : runs.at(-1)?.push(s)));
	const series = (/** @type {number} */ i) =>
		runs.map((run) => {
			const points = run.map((s) => `${x(s.time).toFixed(1)},${y(s.values[i] ?? 0).toFixed(1)}`).join(' ');
			const base = `${x(run.at(-1)?.time ?? end)},${bottom} ${x(run[0]?.time ?? end)},${bottom}`;
			return html`<polygon points="${points} ${base}" /><polyline points=${points} />`;
		});
	const gaps = runs.slice(1).map((run, i) => {
		const [from, to] = [x(runs[i]?.at(-1)?.time ?? end), x(run[0]?.time ?? end)];
		return html`<rect class="gap" x=${from} y=${top} width=${Math.max(to - from, 0)} height=${bottom - top}><title>No data</title></rect>`;
	});
	return html`
		<div class="chart">
			<div class="legend">
				${names.map((name, i) => html`<span class="series-${i}"><i />${name} <b>${shown ? `${shown.estimated && shown.values[i] ? '~' : ''}${format(shown.values[i] ?? 0)}` : '–'}</b></span>`)}
				<span class="faint">${pointer !== null && shown ? clock(shown.time) : note}</span>
			</div>
			<div ref=${ref}>
				<svg height="148" width="100%" role="img" aria-label="${names.join(' and ')} over time"
					onPointerMove=${(/** @type {PointerEvent} */ e) => setPointer(e.offsetX)} onPointerLeave=${() => setPointer(null)}>
					${gaps}
					${[0, max / 2, max].map((v) => html`
						<line class="grid" x1=${left} x2=${width} y1=${y(v)} y2=${y(v)} />
						<text x=${left - 8} y=${y(v) + 4} text-anchor="end">${format(v)}</text>`)}
					<text x=${left} y="145">${clock(end - span)}</text>
					<text x=${width} y="145" text-anchor="end">${clock(end)}</text>
					${names.map((_, i) => html`
						<g class="series-${i}">
							${series(i)}${shown && html`<circle cx=${x(shown.time)} cy=${y(shown.values[i] ?? 0)} r="3" />`}
						</g>`).reverse()}
				</svg>
			</div>
		</div>`;
}

/**
 * Draws the number of records over time. Each bar links to the records before its end.
 * @param {{of: import('../lib/types.js').Histogram, link: (before: string) => string, marker?: number}} props
 */
export function HistogramChart({ of: { from, to, step_us, counts }, link, marker }) {
	const [start, step, slot] = [Date.parse(from), step_us / 1000, 100 / counts.length];
	const max = Math.max(...counts.map(Number), 1);
	const total = counts.reduce((sum, n) => sum + BigInt(n), 0n);
	return html`
		<div class="chart histogram">
			<svg height="64" width="100%" role="group" aria-label="Records over time">
				${counts.map((n, i) => {
					const [height, end] = [Number(n) > 0 ? Math.max((62 * Number(n)) / max, 2) : 0, Math.ceil(start + (i + 1) * step)];
					const current = marker !== undefined && marker > end - step + 1 && marker <= end + 1;
					return html`
						<a href=${link(new Date(end).toISOString())} tabindex="-1" class=${current ? 'current' : ''}>
							<title>${plural(n, 'record')} from ${clock(start + i * step)}</title>
							<rect class="slot" x="${i * slot}%" width="${slot}%" height="64" />
							<rect x="${(i + 0.1) * slot}%" width="${0.8 * slot}%" y=${64 - height} height=${height} rx="1.5" />
						</a>`;
				})}
			</svg>
			<div class="axis"><span>${clock(from)}</span><span>${count(total)} in this period</span><span>${clock(to)}</span></div>
		</div>`;
}
