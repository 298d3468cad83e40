// JSON without rounding. JSON.parse turns 9007199254740993 into 9007199254740992.

/** An integer of the API: a number, or its digits if a number cannot hold it exactly. @typedef {number | string} Int */

const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g;

/** Parses JSON, and returns each integer that is too large for a number as a string. @param {string} text */
export function parseJSON(text) {
	const quoteLarge = (/** @type {string} */ token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
	// eslint-disable-next-line no-restricted-properties
	return JSON.parse(/\d{16}/.test(text) ? text.replace(tokens, quoteLarge) : text);
}

/** @typedef {{kind: 'name' | 'string' | 'literal' | 'layout', text: string}} Token */

/** Deeper levels are not indented further, since the output would grow with the square of the depth. */
const maxIndent = 20;

/**
 * Indents a JSON object or array. It works on the text, so numbers, escapes, order and duplicate names are kept.
 * @param {string} text
 * @returns {Token[] | null} null if the text is anything else
 */
export function formatJSON(text) {
	if (!/^\s*[[{]/.test(text)) return null;
	try {
		parseJSON(text);
	} catch {
		return null;
	}
	const all = text.match(tokens) ?? [];
	const opens = (/** @type {string=} */ token) => token === '{' || token === '[';
	const closes = (/** @type {string=} */ token) => token === '}' || token === ']';
	let depth = 0;
	const newline = () => `\n${'  '.repeat(Math.min(depth, maxIndent))}`;
	return all.map((token, i) => {
		if (opens(token)) {
			depth++;
			return { kind: 'layout', text: closes(all[i + 1]) ? token : token + newline() };
		}
		if (closes(token)) {
			depth--;
			return { kind: 'layout', text: opens(all[i - 1]) ? token : newline() + token };
		}
		if (token === ',' || token === ':') return { kind: 'layout', text: token + (token === ',' ? newline() : ' ') };
		return { kind: all[i + 1] === ':' ? 'name' : token[0] === '"' ? 'string' : 'literal', text: token };
	});
}
