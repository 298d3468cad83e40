// Conversions between the API's byte strings and text that is safe to display.

/**
 * A key, value or header in the API: a string if it is valid UTF-8, and null if it is absent.
 * @typedef {string | {base64: string} | null} Bytes
 */

/** Matches characters that are invisible or that reorder their neighbours. The zero-width joiners shape text. */
export const hidden = /((?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}])/gu;

/** @type {Record<string, string>} */
const shortEscapes = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** @param {string} character */
export function escapeCharacter(character) {
	const code = character.codePointAt(0) ?? 0;
	return shortEscapes[character] ?? (code < 0x80 ? `\\x${hexByte(code)}` : `\\u{${code.toString(16)}}`);
}

/** Replaces hidden characters by escapes, except for newlines and tabs. @param {string} text */
export const visible = (text) => text.replace(hidden, (c) => (c === '\n' || c === '\t' ? c : escapeCharacter(c)));

/** @param {number} byte */
export const hexByte = (byte) => byte.toString(16).padStart(2, '0');

/** @param {Bytes} data */
export function toBytes(data) {
	if (data === null || typeof data === 'string') return new TextEncoder().encode(data ?? '');
	return Uint8Array.from(atob(data.base64), (c) => c.charCodeAt(0));
}

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) => btoa(Array.from(bytes, (b) => String.fromCharCode(b)).join(''));

/** @param {Uint8Array} bytes */
export const toHex = (bytes) => Array.from(bytes, hexByte).join(' ');

/** Returns the bytes of pairs of hexadecimal digits, or null if the text is anything else. @param {string} text */
export function fromHex(text) {
	const digits = text.replace(/\s/g, '');
	if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
	return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Formats bytes as lines of an offset, 16 bytes in hexadecimal, and their ASCII. @param {Uint8Array} bytes */
export function hexDump(bytes) {
	const lines = [];
	for (let offset = 0; offset < bytes.length; offset += 16) {
		const row = bytes.subarray(offset, offset + 16);
		const ascii = Array.from(row, (b) => (b >= 0x20 && b < 0x7f ? String.fromCharCode(b) : '.')).join('');
		lines.push(`${offset.toString(16).padStart(6, '0')}  ${toHex(row).padEnd(47)}  ${ascii}`);
	}
	return lines.join('\n');
}

/** Returns the query parameter that names a key. @param {Bytes} key @returns {{key?: string, key64?: string}} */
export const keyParameter = (key) => (typeof key === 'string' && key !== '' ? { key } : { key64: toBase64(toBytes(key)) });
