import assert from 'node:assert/strict';
import { test } from 'node:test';

import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-base';

import { Quire, RejectError } from '../dist/index.js';
import { openTelemetry } from '../dist/otel.js';
import { collect, startBroker } from './support.js';

async function processOne(queue, error) {
	const stop = new AbortController();
	const handler = () => {
		stop.abort();
		if (error) throw error;
	};
	await queue.process(handler, { signal: stop.signal, onError: () => {} });
}

test('a consumer span links to its producer after a delay and a redrive, and to an HTTP request', async (t) => {
	const broker = await startBroker(t);
	const exporter = new InMemorySpanExporter();
	const tracing = openTelemetry(new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }));
	const quire = new Quire(broker.address, { tracing });
	await quire.create('orders');
	const queue = quire.topic('orders').queue('q');
	await quire.topic('orders').producer().append({ value: 'a', delay: '50ms' });
	await processOne(queue, new RejectError('bad'));
	await queue.redrive((await collect(queue.deadLetters())).map(({ id }) => id));
	await processOne(queue);
	const headers = { traceparent: `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`, tracestate: 'shop=7' };
	await fetch(`${broker.address}/v1/topics/orders/records`, { method: 'POST', body: 'b', headers });
	await processOne(queue);

	const [created, ...processed] = exporter.getFinishedSpans();
	const { spanId } = created.spanContext();
	assert.deepEqual(processed.map(({ links }) => links[0].context.spanId), [spanId, spanId, '2'.repeat(16)]);
	assert.equal(processed[0].status.message, 'bad');
	assert.equal(processed[2].links[0].context.traceState.get('shop'), '7');
});
