// Converts between the JSON of the driver protocol and the types of the client.

export function decodeBytes(value) {
	return value?.base64 === undefined ? value : Uint8Array.from(atob(value.base64), (c) => c.charCodeAt(0));
}

function encodeBytes(bytes) {
	if (!(bytes instanceof Uint8Array)) return bytes;
	try {
		return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
	} catch {
		return { base64: btoa(String.fromCharCode(...bytes)) };
	}
}

function mapValues(object, convert) {
	return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, convert(value)]));
}

export function toNewRecord({ key, value, headers = {}, message_id: messageId, delay }) {
	return { key: decodeBytes(key), value: decodeBytes(value), headers: mapValues(headers, decodeBytes), messageId, delay };
}

export function toOptions(args) {
	return { ifVersion: args.if_version, ifAbsent: args.if_absent, messageId: args.message_id, ttl: args.ttl, keepTtl: args.keep_ttl };
}

export function encodeRecord({ key, value, headers, id, deleted, expires, redriven = false, delta, sum, ...job }) {
	const delivery = { attempt: job.attempt, receipt: job.receipt, max_attempts: job.maxAttempts, last_attempt: job.lastAttempt, args: job.args };
	const change = { deleted, expires: expires !== undefined, redriven, delta: delta?.toString(), sum: sum?.toString() };
	return { key: encodeBytes(key), value: encodeBytes(value), headers: mapValues(headers, encodeBytes), id, ...delivery, ...change };
}

export function encodeItem({ type, key, value, version, expires }) {
	return { type, key: encodeBytes(key), value: encodeBytes(value), version, expires: expires !== undefined };
}

export function encodeSum({ type, key, sum }) {
	return { type, key: encodeBytes(key), sum: sum?.toString() };
}

/** Adds effects in the form of the HTTP API to a transaction, and returns it. */
export function addEffects(tx, effects) {
	for (const effect of effects) {
		const [key, options] = [decodeBytes(effect.key), toOptions(effect)];
		if (effect.append) tx.append(effect.append, toNewRecord(effect), options);
		if (effect.put) tx.put(effect.put, key, decodeBytes(effect.value), options);
		if (effect.delete) tx.delete(effect.delete, key, options);
		if (effect.add) tx.add(effect.add, key, BigInt(effect.delta), options);
	}
	return tx;
}
