// The OpenTelemetry integration. It is a separate entry point, so only its users need @opentelemetry/api.
import { createTraceState, isSpanContextValid, type Link, SpanKind, SpanStatusCode, trace, type TracerProvider } from '@opentelemetry/api';

import type { QuireRecord } from './records.js';
import type { Tracing } from './tracing.js';

/** Returns the value for the client's option `tracing`. A consumer's span links to the producer's span. */
export function openTelemetry(provider: TracerProvider = trace.getTracerProvider()): Tracing {
	const tracer = provider.getTracer('@quirelog/client');
	const attributes = (topic: string) => ({ 'messaging.system': 'quire', 'messaging.destination.name': topic });
	return {
		inject(topic) {
			const span = tracer.startSpan(`create ${topic}`, { kind: SpanKind.PRODUCER, attributes: attributes(topic) });
			span.end();
			const context = span.spanContext();
			if (!isSpanContextValid(context)) {
				return {};
			}
			const traceparent = `00-${context.traceId}-${context.spanId}-${context.traceFlags.toString(16).padStart(2, '0')}`;
			const tracestate = context.traceState?.serialize() ?? '';
			return tracestate === '' ? { traceparent } : { traceparent, tracestate };
		},
		process(topic, record, work) {
			const options = { kind: SpanKind.CONSUMER, attributes: attributes(topic), links: producerLinks(record) };
			return tracer.startActiveSpan(`process ${topic}`, options, async (span) => {
				try {
					return await work();
				} catch (error) {
					span.setStatus({ code: SpanStatusCode.ERROR, message: error instanceof Error ? error.message : '' });
					throw error;
				} finally {
					span.end();
				}
			});
		},
	};
}

/** The header is parsed here because the W3C propagator belongs to the SDK, and the global one may use other headers. */
function producerLinks({ headers: { traceparent, tracestate } }: QuireRecord): Link[] {
	const match = typeof traceparent === 'string' ? /^(?!ff)[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:$|-)/.exec(traceparent) : null;
	const [, traceId = '', spanId = '', flags = ''] = match ?? [];
	const traceState = createTraceState(typeof tracestate === 'string' ? tracestate : undefined);
	const context = { traceId, spanId, traceFlags: parseInt(flags, 16), traceState, isRemote: true };
	return isSpanContextValid(context) ? [{ context }] : [];
}
