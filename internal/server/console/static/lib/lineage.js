// Lays out the history of a topic's ranges: the key space across, and time downwards. It does not touch the DOM.

/**
 * @import {Histogram, Range} from './types.js'
 *
 * A range's rectangle, and the times of its top and bottom.
 * @typedef {{id: string, range: Range, born: number, died: number, depth: number, left: number, right: number,
 *   top: number, bottom: number}} Tile
 * A split or a merge.
 * @typedef {{time: number, y: number, origin: string, parents: Tile[], children: Tile[]}} Change
 */

/** A range that lived only for a moment still gets this height, so the time axis stretches around it. */
const minTileHeight = 44;
/** Older generations of ranges are left out. */
const maxGenerations = 24;
/** The part of the width that all intervals of the key space share equally, so that a narrow range stays visible. */
const equalShare = 0.3;

/** @param {string} position */
const fraction = (position) => Number(BigInt(`0x${position}`)) / 2 ** 64;

/** @param {Range} range */
const endOf = (range) => (BigInt(`0x${range.last_position}`) + 1n).toString(16).padStart(16, '0');

/** Returns the range's part of the key space, from 0 to 1. @param {Range} range */
export const share = (range) => Number(BigInt(`0x${endOf(range)}`) - BigInt(`0x${range.first_position}`)) / 2 ** 64;

/**
 * @param {Range[]} ranges
 * @param {{from: number, to: number, whole: boolean, left: number, right: number, top: number, height: number}} view
 *   With `whole`, ranges that ended before `from` are shown too.
 */
export function layOut(ranges, view) {
	const all = linkTiles(ranges, view.to);
	const { from, tiles, truncated } = visibleTiles(all, view);
	for (const tile of tiles) {
		tile.born = Math.max(tile.born, from);
		tile.died = Math.max(tile.died, from);
	}
	const changes = changesOf(tiles);
	const axis = placeInTime(tiles, changes, { ...view, from });
	return { tiles, changes, truncated, from, to: view.to, ...axis, boundaries: placeInKeySpace(tiles, view) };
}

/** Gives each range a lifetime that begins where its parents' ends. @param {Range[]} ranges @param {number} now */
function linkTiles(ranges, now) {
	/** @type {Map<string, Tile>} */
	const tiles = new Map();
	// A range is created after its parents, so it has a higher ID.
	for (const range of ranges.toSorted((a, b) => Number(BigInt(a.id) - BigInt(b.id)))) {
		const parents = range.parents.flatMap((id) => tiles.get(String(id)) ?? []);
		const born = Math.min(Math.max(Date.parse(range.created ?? '') || 0, ...parents.map((p) => p.born)), now);
		const depth = Math.max(-1, ...parents.map((p) => p.depth)) + 1;
		for (const parent of parents) parent.died = born;
		const died = range.children.length > 0 ? born : now;
		tiles.set(String(range.id), { id: String(range.id), range, born, died, depth, left: 0, right: 0, top: 0, bottom: 0 });
	}
	return [...tiles.values()];
}

/** @param {Tile[]} all @param {{from: number, whole: boolean}} view */
function visibleTiles(all, { from, whole }) {
	const generations = new Map();
	for (const { id, range } of all.toReversed()) {
		generations.set(id, 1 + Math.max(0, ...range.children.map((child) => generations.get(String(child)) ?? 0)));
	}
	const inView = all.filter((t) => whole || t.died > from || t.range.children.length === 0);
	const old = new Set(inView.filter((t) => generations.get(t.id) > maxGenerations));
	const start = [...old].reduce((latest, t) => Math.max(latest, t.died), from);
	const tiles = inView.filter((t) => !old.has(t) && (old.size === 0 || t.died >= start));
	return { from: start, tiles, truncated: old.size > 0 };
}

/** Returns the splits and merges between the tiles, oldest first. @param {Tile[]} tiles */
function changesOf(tiles) {
	const byID = new Map(tiles.map((t) => [t.id, t]));
	/** @type {Map<string, Change>} */
	const changes = new Map();
	for (const tile of tiles) {
		const parents = tile.range.parents.flatMap((id) => byID.get(String(id)) ?? []);
		if (parents.length === 0) continue;
		const key = tile.range.parents.join();
		const change = changes.get(key) ?? { time: tile.born, y: 0, origin: tile.range.origin ?? 'split', parents, children: [] };
		change.children.push(tile);
		changes.set(key, change);
	}
	const depth = (/** @type {Change} */ c) => c.children[0]?.depth ?? 0;
	return [...changes.values()].sort((a, b) => a.time - b.time || depth(a) - depth(b));
}

/**
 * Sets the top and bottom of each tile, and returns the mapping between time and y. The mapping is linear between two
 * changes. Where a tile would be too low, everything after it moves down, so the axis stays true for all tiles.
 * @param {Tile[]} tiles
 * @param {Change[]} changes
 * @param {{from: number, to: number, top: number, height: number}} view
 */
function placeInTime(tiles, changes, { from, to, top, height }) {
	const scale = height / Math.max(to - from, 1);
	let last = { time: from, y: top };
	const knots = [last];
	/** @param {number} time @param {Tile[]} ending */
	function advance(time, ending) {
		const y = ending.reduce((lowest, t) => Math.max(lowest, t.top + minTileHeight), last.y + (time - last.time) * scale);
		for (const tile of ending) tile.bottom = y;
		knots.push((last = { time, y }));
		return y;
	}
	for (const tile of tiles) {
		// A range whose parents were deleted by retention begins at the top.
		tile.top = top;
		tile.bottom = top + minTileHeight;
	}
	for (const change of changes) {
		change.y = advance(change.time, change.parents);
		for (const child of change.children) child.top = change.y;
	}
	const bottom = advance(to, tiles.filter((t) => t.range.children.length === 0));
	/** @param {'time' | 'y'} known @param {'time' | 'y'} wanted */
	const interpolate = (known, wanted) => (/** @type {number} */ value) => {
		const i = knots.findIndex((k) => k[known] > value);
		const [a, b] = [knots[i - 1], knots[i]];
		if (!a || !b) return (b ?? last)[wanted];
		return a[wanted] + ((value - a[known]) / (b[known] - a[known])) * (b[wanted] - a[wanted]);
	};
	return { bottom, yAt: interpolate('time', 'y'), timeAt: interpolate('y', 'time') };
}

/** Sets the left and right of each tile, and returns the boundaries. @param {Tile[]} tiles @param {{left: number, right: number}} view */
function placeInKeySpace(tiles, { left, right }) {
	const positions = [...new Set(tiles.flatMap((t) => [t.range.first_position, endOf(t.range)]))];
	positions.sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
	const boundaries = new Map(
		positions.map((position, i) => {
			const along = (1 - equalShare) * fraction(position) + (equalShare * i) / (positions.length - 1);
			return [position, { fraction: fraction(position), x: left + along * (right - left) }];
		}),
	);
	for (const tile of tiles) {
		tile.left = boundaries.get(tile.range.first_position)?.x ?? left;
		tile.right = boundaries.get(endOf(tile.range))?.x ?? right;
	}
	return [...boundaries.values()];
}

/**
 * Returns each tile's records per second over its lifetime. A step of the histogram that barely overlaps the lifetime
 * is left out, because its rate would be mostly noise.
 * @param {Tile[]} tiles
 * @param {Histogram} histogram
 */
export function loadsOf(tiles, { from, step_us, ranges = [] }) {
	const [start, step] = [Date.parse(from), step_us / 1000];
	const counts = new Map(ranges.map((r) => [String(r.id), r.counts]));
	return new Map(
		tiles.map((tile) => {
			const loads = (counts.get(tile.id) ?? []).flatMap((n, i) => {
				const [begin, end] = [Math.max(start + i * step, tile.born), Math.min(start + (i + 1) * step, tile.died)];
				const usable = end - begin >= Math.min(step, tile.died - tile.born) / 2 && end > begin;
				return usable ? [{ time: (begin + end) / 2, rate: (1000 * Number(n)) / Math.max(end - begin, step / 2) }] : [];
			});
			return [tile.id, loads];
		}),
	);
}

/** Returns the IDs of a range, its ancestors and its descendants. @param {Range[]} ranges @param {string} id */
export function relativesOf(ranges, id) {
	const byID = new Map(ranges.map((r) => [String(r.id), r]));
	const walk = (/** @type {'parents' | 'children'} */ direction) => {
		const found = new Set([id]);
		for (const next of found) byID.get(next)?.[direction].forEach((relative) => found.add(String(relative)));
		return [...found];
	};
	return new Set([...walk('parents'), ...walk('children')]);
}
