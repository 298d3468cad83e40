// Builds `quire` command lines that can be pasted into bash or zsh.
import { hexByte, hidden, toBytes } from './text.js';

/** @typedef {import('./text.js').Bytes} Bytes */

/** Quotes one argument. @param {Bytes} word */
export function quote(word) {
	if (typeof word === 'string' && word.search(hidden) < 0) {
		return /^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
	}
	const plain = (/** @type {number} */ b) => b >= 0x20 && b < 0x7f && !"'\\!".includes(String.fromCharCode(b));
	return `$'${Array.from(toBytes(word), (b) => (plain(b) ? String.fromCharCode(b) : `\\x${hexByte(b)}`)).join('')}'`;
}

/**
 * Returns a command line. A flag is left out if it is false or undefined, and repeated if it is an array.
 * @param {string} name the subcommand, such as "queue purge"
 * @param {Bytes[]} args
 * @param {Record<string, Bytes | number | boolean | string[] | undefined>} flags
 */
export function command(name, args = [], flags = {}) {
	const options = Object.entries(flags).flatMap(([flag, value]) => {
		if (value === undefined || value === false) return [];
		if (value === true) return [`--${flag}`];
		const values = Array.isArray(value) ? value : [typeof value === 'number' ? String(value) : value];
		return values.map((v) => `--${flag} ${quote(v)}`);
	});
	const looksLikeFlag = args.some((arg) => toBytes(arg)[0] === 0x2d);
	const line = ['quire', name, ...(looksLikeFlag ? [...options, '--', ...args.map(quote)] : [...args.map(quote), ...options])];
	// A shell ends an argument at a zero byte, so the command would act on a different key or value.
	const hasZero = [...args, ...Object.values(flags).flat()].some((v) => isBytes(v) && toBytes(v).includes(0));
	return hasZero ? '# A shell cannot pass a zero byte. Use the HTTP API or a client library.' : line.join(' ');
}

/** @param {unknown} value @returns {value is Bytes} */
const isBytes = (value) => typeof value === 'string' || typeof value === 'object';
