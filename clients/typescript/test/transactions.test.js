import assert from 'node:assert/strict';
import { test } from 'node:test';

import { lines, mockClient } from './support.js';

test('a group halves a batch that is too large, and throws if one record is', async () => {
	const sizes = [];
	const { quire, requests } = mockClient(({ url, body }) => {
		if (!url.pathname.endsWith('/next')) return new Response(null, { status: 204 });
		const { max } = JSON.parse(body);
		sizes.push(max);
		return lines(...Array(max).fill({ type: 'record', key: null, value: 'a', headers: {} }), { type: 'cursor', cursor: 'c' });
	});
	await assert.rejects(async () => {
		for await (const { tx } of quire.topic('t').group('g', { max: 5, onFenced: () => {} })) {
			if (tx.size === 0) tx.put('state', 'k', 'é'.repeat(5 << 20));
		}
	}, { code: 'batch_too_large', unknown: false });
	assert.deepEqual(sizes, [5, 2, 1]);
	const others = requests.filter(({ url }) => !url.pathname.endsWith('/next'));
	assert.deepEqual(others.map(({ body }) => JSON.parse(body)), Array(3).fill({ done: 'c', commit: false }));
});
