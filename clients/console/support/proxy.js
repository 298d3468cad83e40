import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { request as requestTLS } from 'node:https';

/**
 * Starts a reverse proxy on loopback that serves `target` under a path prefix, and nothing outside it. Like nginx, it
 * decodes %2F in the path, and forwards the header with its own `password`, given as USER:PASSWORD.
 */
export async function startProxy(target, prefix, { password, dropCookies } = {}) {
	const server = createServer((incoming, response) => {
		if (!incoming.url.startsWith(`${prefix}/`)) return response.writeHead(404).end();
		const { method, headers } = incoming;
		if (password && headers.authorization !== `Basic ${btoa(password)}`) return response.writeHead(401, { 'WWW-Authenticate': 'Basic realm="proxy"' }).end();
		const url = target + incoming.url.slice(prefix.length).replace(/^[^?]*/, (path) => path.replaceAll('%2F', '/'));
		// The test's cluster has its own certificate authority.
		const forwarded = (url.startsWith('https') ? requestTLS : request)(url, { method, headers, rejectUnauthorized: false }, (upstream) => {
			if (dropCookies) delete upstream.headers['set-cookie'];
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
