// The faults that the proxy can inject. README.md describes them.
//
// A fault is a function of the intercepted call and its rule. It calls `trigger` when it takes effect, which uses up one
// of the rule's `times`.
import { once } from 'node:events';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { constants, createGzip } from 'node:zlib';

/** Passes a call through unchanged. */
export async function relay(call) {
	const upstream = await call.forward();
	call.response.writeHead(upstream.statusCode, upstream.headers).flushHeaders();
	await pipeline(upstream, call.response);
}

/** Lets the broker complete the request, and discards the response. */
async function applyOnly(call) {
	await once((await call.forward({ detached: true })).resume(), 'end');
}

/** Passes the response through up to the end of the text `after`, and then calls `finish` instead of sending the rest. */
async function interrupt(call, { after }, trigger, finish) {
	const upstream = await call.forward();
	const headers = { ...upstream.headers };
	delete headers['content-length'];
	call.response.writeHead(upstream.statusCode, headers).flushHeaders();
	let received = Buffer.alloc(0);
	for await (const chunk of upstream) {
		const sent = received.length;
		received = Buffer.concat([received, chunk]);
		const found = received.indexOf(after);
		if (found >= 0) {
			trigger();
			call.response.write(received.subarray(sent, found + Buffer.byteLength(after)), finish);
			return;
		}
		call.response.write(chunk);
	}
	call.response.end();
}

function respondAsProxy({ request, response }, status) {
	response.writeHead(status, { 'content-type': 'text/html', 'access-control-allow-origin': request.headers.origin ?? '*' });
	response.end(`<html><body>proxy error ${status}</body></html>`);
}

export const faults = {
	async drop_request(call, rule, trigger) {
		trigger();
		call.response.destroy();
	},
	async drop_response(call, rule, trigger) {
		trigger();
		await applyOnly(call);
		call.response.destroy();
	},
	async stall_request(call, rule, trigger) {
		trigger();
	},
	cut_response: (call, rule, trigger) => interrupt(call, rule, trigger, () => call.response.socket?.end()),
	truncate_response: (call, rule, trigger) => interrupt(call, rule, trigger, () => call.response.end()),
	stall_response: (call, rule, trigger) => interrupt(call, rule, trigger, () => {}),
	async delay(call, { ms }, trigger) {
		trigger();
		await sleep(ms);
		await relay(call);
	},
	async duplicate(call, rule, trigger) {
		trigger();
		await applyOnly(call);
		await relay(call);
	},
	async hold_request(call, rule, trigger) {
		trigger();
		call.hold(() => applyOnly(call));
		call.response.destroy();
	},
	async hold_response(call, rule, trigger) {
		trigger();
		const released = new Promise((resolve) => call.hold(resolve));
		const upstream = await call.forward();
		await released;
		await pipeline(upstream, call.response.writeHead(upstream.statusCode, upstream.headers));
	},
	async reject(call, { status }, trigger) {
		trigger();
		respondAsProxy(call, status);
	},
	async problem({ request, response }, { status, code }, trigger) {
		trigger();
		response.writeHead(status, { 'content-type': 'application/problem+json', 'access-control-allow-origin': request.headers.origin ?? '*' });
		response.end(JSON.stringify({ status, code, detail: 'injected', again: status !== 400 && (code !== 'quota' || status !== 507) }));
	},
	async replace_response(call, { status }, trigger) {
		trigger();
		await applyOnly(call);
		respondAsProxy(call, status);
	},
	async compress(call, rule, trigger) {
		const upstream = await call.forward();
		const headers = { ...upstream.headers };
		if (upstream.statusCode === 204 || !call.request.headers['accept-encoding']?.includes('gzip')) {
			await pipeline(upstream, call.response.writeHead(upstream.statusCode, headers));
			return;
		}
		trigger();
		delete headers['content-length'];
		headers['content-encoding'] = 'gzip';
		if (headers.etag) headers.etag = `W/${headers.etag}`;
		await pipeline(upstream, createGzip({ flush: constants.Z_SYNC_FLUSH }), call.response.writeHead(upstream.statusCode, headers));
	},
};
