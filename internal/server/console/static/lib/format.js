// Formats numbers and times. Counts are always exact; only rates, sizes and durations are abbreviated.

/** @typedef {import('./json.js').Int} Int */

const grouped = new Intl.NumberFormat('en-US');

/** @param {Int | bigint} n */
export const count = (n) => grouped.format(BigInt(n));

/** @param {Int | bigint} n @param {string} noun */
export const plural = (n, noun) => `${count(n)} ${noun}${Number(n) === 1 ? '' : 's'}`;

/** @param {number} n */
export const rate = (n) => grouped.format(n < 10 ? Math.round(n * 10) / 10 : Math.round(n));

/** @param {Int} bytes */
export function size(bytes) {
	const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
	const unit = Math.min(Math.floor(Math.log2(Math.max(Number(bytes), 1)) / 10), units.length - 1);
	const n = Number(bytes) / 1024 ** unit;
	return `${n.toFixed(unit > 0 && n < 100 ? 1 : 0)} ${units[unit]}`;
}

/** The time that the broker needs to measure the write rate of a new range, in milliseconds. */
const measuringTime = 10_000;

/** Formats a range's write rate, which is 0 until it has been measured. @param {import('./types.js').Range} range */
export function writeRate({ bytes_per_second: bytes, records, created = '' }) {
	const unmeasured = Number(bytes) === 0 && Number(records) > 0 && Date.now() - Date.parse(created) < measuringTime;
	return unmeasured ? 'measuring' : `${size(bytes)}/s`;
}

/** @param {number} seconds */
export function duration(seconds) {
	const s = Math.round(Math.max(seconds, 0));
	if (seconds > 0 && seconds < 9.95) return `${seconds.toFixed(1)} s`;
	if (s < 120) return `${s} s`;
	if (s < 7200) return `${Math.floor(s / 60)} min`;
	return s < 172_800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86_400)} days`;
}

/** @param {string | number} time */
export function relative(time) {
	const seconds = Math.round((Date.now() - new Date(time).getTime()) / 1000);
	if (seconds === 0) return 'now';
	const text = Math.abs(seconds) < 10 ? `${Math.abs(seconds)} s` : duration(Math.abs(seconds));
	return seconds > 0 ? `${text} ago` : `in ${text}`;
}

/** Formats a time in the browser's zone, with the date unless it is today. @param {string | number} time */
export function clock(time, milliseconds = false) {
	const at = new Date(time);
	const local = (/** @type {Date} */ d) => new Date(d.getTime() - d.getTimezoneOffset() * 60_000).toISOString();
	const [date = '', rest = ''] = local(at).split('T');
	return `${local(new Date()).startsWith(date) ? '' : `${date} `}${rest.slice(0, milliseconds ? 12 : 8)}`;
}

/** Turns a message of the broker into a sentence. @param {string} text */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$|^$/.test(text) ? '' : '.');
