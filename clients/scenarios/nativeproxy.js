import { once } from 'node:events';
import { connect, createServer } from 'node:net';

// The framing of docs/reference/native-protocol.md.
const prefaceSize = 8;
const headerSize = 20;
const errorType = 3;
const commitType = 130;

/** NativeProxy forwards the native protocol to one broker. Its only fault is `problem`, for the commits of transactions. */
export class NativeProxy {
	address;
	#target;
	#server = createServer((client) => this.#serve(client));
	#sockets = new Set();
	#rules = [];

	static async create(target) {
		const proxy = new NativeProxy();
		proxy.#target = new URL(`tcp://${target}`);
		await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
		proxy.address = `127.0.0.1:${proxy.#server.address().port}`;
		return proxy;
	}

	inject({ fault, match, times = 1, code }) {
		if (fault !== 'problem' || match !== '/commit') {
			throw new Error('a native scenario can only inject the fault problem with the match /commit');
		}
		this.#rules.push({ code, left: times === 'always' ? Infinity : times, triggered: false });
	}

	heal() {
		for (const rule of this.#rules) rule.left = 0;
	}

	unusedFaults() {
		return this.#rules.filter((rule) => !rule.triggered).map(() => 'problem');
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
		// Responses are forwarded as whole frames, so that an injected one never lands inside another.
		onFrames(broker, 0, (frame) => client.write(frame));
		onFrames(client, prefaceSize, (frame) => {
			const rule = frame.readUInt16LE(4) === commitType && this.#rules.find(({ left }) => left > 0);
			if (!rule) return broker.write(frame);
			rule.triggered = true;
			rule.left--;
			client.write(errorFrame(frame, rule.code));
		});
	}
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
