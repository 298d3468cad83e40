/** Bytes are returned as a string if they are valid UTF-8, and as an array otherwise. */
export type Bytes = string | Uint8Array;

/** Bytes as they appear in JSON. */
export type WireBytes = string | { base64: string };

/** Decodes bytes from their JSON form. */
export function fromWire(wire: WireBytes): Bytes {
	return typeof wire === 'string' ? wire : Uint8Array.from(atob(wire.base64), (c) => c.charCodeAt(0));
}

/** Encodes bytes in their JSON form. */
export function toWire(bytes: Bytes): WireBytes {
	return typeof bytes === 'string' ? bytes : { base64: btoa(byteString(bytes)) };
}

/** Returns the UTF-8 encoding of a string, or the array itself. */
export function toArray(bytes: Bytes): Uint8Array {
	return typeof bytes === 'string' ? new TextEncoder().encode(bytes) : bytes;
}

/** Decodes bytes as UTF-8. A leading byte order mark is part of the value and is kept. */
export function toText(bytes: Bytes): string {
	return typeof bytes === 'string' ? bytes : new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes);
}

/** Returns a string with one character for each byte, which is the form that btoa and HTTP headers take. */
export function byteString(bytes: Uint8Array): string {
	const argumentsPerCall = 8192;
	let text = '';
	for (let i = 0; i < bytes.length; i += argumentsPerCall) {
		text += String.fromCharCode(...bytes.subarray(i, i + argumentsPerCall));
	}
	return text;
}

/** Returns the bytes of a key, a prefix or a header value. It throws a TypeError for anything but text and binary data. */
export function requireBytes(what: string, value: unknown): Bytes {
	const bytes = asBytes(value);
	if (bytes === undefined) {
		throw new TypeError(`${what} must be a string or binary data, got ${typeName(value)}`);
	}
	return bytes;
}

/** Returns the bytes to store for a value: text and binary data unchanged, and everything else as JSON. */
export function encodeValue(value: unknown): Bytes {
	return asBytes(value) ?? encodeJSON(value);
}

/** Returns a value as JSON, even if it is a string. */
export function encodeJSON(value: unknown): string {
	const text = toJSON(value);
	if (text === undefined) {
		throw new TypeError(`a value of type ${typeof value} cannot be written`);
	}
	return text;
}

/** JSON.stringify returns undefined for undefined, functions and symbols, although its declared type says otherwise. */
function toJSON(value: unknown): string | undefined {
	return JSON.stringify(value, rejectOpaque);
}

/** Binary data is copied, so that a retry sends the same bytes even if the caller has reused its buffer. */
function asBytes(value: unknown): Bytes | undefined {
	if (typeof value === 'string') {
		return value;
	}
	if (ArrayBuffer.isView(value)) {
		return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
	}
	// The type name also matches a buffer from another frame or VM context, which instanceof does not.
	return typeName(value).endsWith('ArrayBuffer') ? new Uint8Array(value as ArrayBuffer).slice() : undefined;
}

/** A JSON replacer that rejects built-in objects such as Blob, Map and Promise, which would be written as `{}`. */
function rejectOpaque(name: string, value: unknown): unknown {
	if (typeof value !== 'object' || value === null || Array.isArray(value)) {
		return value;
	}
	const type = typeName(value);
	if (['Object', 'String', 'Number', 'Boolean'].includes(type) || JSON.stringify(value) !== '{}') {
		return value;
	}
	const where = name === '' ? 'the value' : `the property ${JSON.stringify(name)}`;
	const advice = name === '' && (type === 'Blob' || type === 'File') ? 'pass `await blob.arrayBuffer()`' : 'convert it to text or plain data';
	throw new TypeError(`${where} has the type ${type}, whose content JSON would lose; ${advice}`);
}

function typeName(value: unknown): string {
	return Object.prototype.toString.call(value).slice('[object '.length, -1);
}
