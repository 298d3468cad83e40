import { EventEmitter, once } from 'node:events';
import { connect, createServer } from 'node:net';

// The framing of docs/reference/native-protocol.md.
const prefaceSize = 8;
const headerSize = 20;
const errorType = 3;

/** The types of the requests that a native scenario can match, by the match that selects them over HTTP. */
const requestTypes = { '/claim\\?': 60, '/commit': 130, '/claims/end': 170 };

/** NativeProxy forwards the native protocol to one broker. Its only faults are `problem` and `hold_response`. */
export class NativeProxy {
	address;
	#target;
	#server = createServer((client) => this.#serve(client));
	#sockets = new Set();
	#rules = [];
	#held = [];
	#requestCounts = new Map();
	#events = new EventEmitter();

	static async create(target) {
		const proxy = new NativeProxy();
		proxy.#target = new URL(`tcp://${target}`);
		await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
		proxy.address = `127.0.0.1:${proxy.#server.address().port}`;
		return proxy;
	}

	inject({ fault, match, times = 1, code }) {
		if (fault !== 'problem' && fault !== 'hold_response') {
			throw new Error('a native scenario can only inject the faults problem and hold_response');
		}
		this.#rules.push({ fault, type: requestType(match), code, left: times === 'always' ? Infinity : times, triggered: false });
	}

	release() {
		for (const deliver of this.#held.splice(0)) deliver();
	}

	async waitForRequests(match, count) {
		while ((this.#requestCounts.get(requestType(match)) ?? 0) < count) {
			await once(this.#events, 'request');
		}
	}

	heal() {
		for (const rule of this.#rules) rule.left = 0;
	}

	unusedFaults() {
		return this.#rules.filter((rule) => !rule.triggered).map((rule) => rule.fault);
	}

	close() {
		this.#server.close();
		for (const socket of this.#sockets) socket.destroy();
	}

	#serve(client) {
		const broker = connect(this.#target.port, this.#target.hostname);
		for (const [socket, other] of [[client, broker], [broker, client]]) {
			this.#sockets.add(socket.setNoDelay());
			socket.on('error', () => {}).on('close', () => other.destroy());
		}
		const releases = new Map(); // A promise for each request whose response is held, by its correlation ID.
		// Responses are forwarded as whole frames, so that an injected one never lands inside another.
		onFrames(broker, 0, (frame) => {
			const released = frame.length >= headerSize && releases.get(frame.readBigUInt64LE(8));
			if (!released) return client.write(frame);
			released.then(() => client.write(frame));
		});
		onFrames(client, prefaceSize, (frame) => {
			const rule = this.#match(frame.readUInt16LE(4));
			if (rule?.fault === 'problem') return client.write(errorFrame(frame, rule.code));
			if (rule) releases.set(frame.readBigUInt64LE(8), new Promise((resolve) => this.#held.push(resolve)));
			broker.write(frame);
		});
	}

	/** Counts a request, and returns the rule that applies to it, if any. */
	#match(type) {
		this.#requestCounts.set(type, (this.#requestCounts.get(type) ?? 0) + 1);
		this.#events.emit('request');
		const rule = this.#rules.find((candidate) => candidate.type === type && candidate.left > 0);
		if (rule) {
			rule.triggered = true;
			rule.left--;
		}
		return rule;
	}
}

function requestType(match) {
	if (!Object.hasOwn(requestTypes, match)) {
		throw new Error(`a native scenario can only match ${Object.keys(requestTypes).join(', ')}, got ${match}`);
	}
	return requestTypes[match];
}

/** Calls `receive` with the first `skip` bytes of a socket, if any, and then with each frame. */
function onFrames(socket, skip, receive) {
	let pending = Buffer.alloc(0);
	socket.on('data', (chunk) => {
		pending = Buffer.concat([pending, chunk]);
		while (pending.length >= 4) {
			const size = skip || 4 + pending.readUInt32LE(0);
			if (pending.length < size) return;
			receive(pending.subarray(0, size));
			[pending, skip] = [pending.subarray(size), 0];
		}
	});
}

/** Returns the Error frame that answers a request. */
function errorFrame(request, code) {
	const stringField = (number, text) => [(number << 3) | 2, text.length, ...Buffer.from(text)];
	const message = Buffer.from([...stringField(1, code), ...stringField(2, 'injected')]);
	const header = Buffer.alloc(headerSize);
	header.writeUInt32LE(headerSize - 4 + message.length, 0);
	header.writeUInt16LE(errorType, 4);
	request.copy(header, 8, 8, 16);
	header.writeUInt32LE(message.length, 16);
	return Buffer.concat([header, message]);
}
