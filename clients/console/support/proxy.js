import { once } from 'node:events';
import { createServer, request } from 'node:http';

/** Starts a reverse proxy on loopback that serves `target` under a path prefix, and nothing outside it. */
export async function startProxy(target, prefix) {
	const server = createServer((incoming, response) => {
		if (!incoming.url.startsWith(`${prefix}/`)) return response.writeHead(404).end();
		const { method, headers } = incoming;
		const forwarded = request(target + incoming.url.slice(prefix.length), { method, headers }, (upstream) => {
			upstream.pipe(response.writeHead(upstream.statusCode, upstream.headers));
		});
		forwarded.on('error', () => (response.headersSent ? response.destroy() : response.writeHead(502).end('Bad Gateway')));
		incoming.pipe(forwarded);
	});
	await once(server.listen(0, '127.0.0.1'), 'listening');
	return {
		url: `http://127.0.0.1:${server.address().port}${prefix}`,
		close: () => server.close().closeAllConnections(),
	};
}

/** Returns a loopback port on which nothing listens. */
export async function closedPort() {
	const server = createServer();
	await once(server.listen(0, '127.0.0.1'), 'listening');
	const { port } = server.address();
	await once(server.close(), 'close');
	return port;
}
