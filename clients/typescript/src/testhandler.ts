import { type Bytes, encodeJSON, fromWire, toText, type WireBytes } from './bytes.js';
import { checkOptions } from './check.js';
import type { JobDefinition } from './jobdefinition.js';
import { JobWorker } from './jobworker.js';
import type { Middleware, TypedHandler } from './middleware.js';
import { recordFields } from './newrecord.js';
import { Quire } from './quire.js';
import { parseDuration } from './time.js';
import type { Verdicts } from './verdicts.js';

/** The job that `testHandler` delivers, and the worker that gets it. */
export interface TestHandlerOptions {
	key?: Bytes;
	headers?: Record<string, Bytes>;
	/** Default: 1. */
	attempt?: number;
	/** Default: false. */
	lastAttempt?: boolean;
	timeout?: string;
	middleware?: Middleware[];
}

/** How a worker ended the attempt. */
export interface HandlerResult {
	/** `wait` is a failure that is not the job's fault, after which a worker would call the handler again. */
	outcome: 'ack' | 'nack' | 'reject' | 'snooze' | 'release' | 'wait';
	/** What the handler threw, if anything. */
	error: unknown;
	/** The reason that the job would keep, or ''. */
	reason: string;
	/** The milliseconds of a snooze, or of a nack that names a delay. */
	delay: number | undefined;
	/** The effects that would commit, from `job.tx` or `job.failureTx`, in the form of the HTTP API. */
	effects: Record<string, unknown>[];
	/** Returns the arguments of the jobs of one kind among the effects. */
	enqueued<Input, Args>(definition: JobDefinition<Input, Args>): Input[];
}

type Settlement = Verdicts & { effects?: Record<string, unknown>[] };

const verdictNames = ['ack', 'nack', 'reject', 'snooze', 'release'] as const;

/**
 * Runs a handler on one job without a broker, and returns what its worker would send. It uses a real JobWorker, so the
 * schema, the middleware and the timeout apply as in production. Effects are returned, and neither checked nor applied.
 */
export async function testHandler<Input, Args>(
	definition: JobDefinition<Input, Args>,
	handler: TypedHandler<Args>,
	args: NoInfer<Input>,
	options: TestHandlerOptions = {},
): Promise<HandlerResult> {
	checkOptions(options, { attempt: 'count', lastAttempt: 'boolean' });
	const { key = null, headers = {}, attempt = 1, lastAttempt, middleware = [], timeout } = options;
	const now = new Date();
	const record = recordFields({ key, headers, value: encodeJSON(args), time: now });
	const stop = new AbortController();
	const queue = new SingleJobQueue({ ...record, append_time: now, id: 'test', receipt: 'test', attempt, last_attempt: lastAttempt }, stop);
	const errors: unknown[] = [];
	const waits: unknown[] = [];
	const worker = new JobWorker(new Quire('http://quire.invalid', { fetch: queue.fetch, routing: false }), {
		middleware,
		logger: { warn: () => undefined },
		onError: (error) => errors.push(error),
		onWait: (error) => {
			waits.push(error);
			stop.abort();
		},
	});
	await worker.handle(definition, handler, timeout === undefined ? {} : { timeout }).run({ signal: stop.signal });

	const { reason = '', delay = '', effects = [] } = queue.settlement;
	const verdict = verdictNames.find((name) => name in queue.settlement) ?? 'release';
	return {
		outcome: waits.length > 0 ? 'wait' : verdict,
		error: [...waits, ...errors][0],
		reason,
		delay: parseDuration(delay),
		effects,
		enqueued: ({ topic }) => effects.filter(({ append }) => append === topic).map(({ value }) => JSON.parse(toText(fromWire(value as WireBytes))) as never),
	};
}

/** SingleJobQueue responds to a worker as a queue with one job would, and stops the worker when that job is settled. */
class SingleJobQueue {
	settlement: Settlement = {};
	#job: object | undefined;
	readonly #stop: AbortController;
	readonly #stopped: Promise<unknown>;

	constructor(job: object, stop: AbortController) {
		this.#job = job;
		this.#stop = stop;
		this.#stopped = new Promise((resolve) => {
			stop.signal.addEventListener('abort', resolve);
		});
	}

	readonly fetch: typeof fetch = async (url, init) => {
		if (new URL(url as string).pathname.endsWith('/claim')) {
			return new Response(await this.#claim());
		}
		const body = JSON.parse((init?.body ?? '{}') as string) as Settlement;
		if (verdictNames.some((name) => name in body)) {
			this.settlement = body;
			this.#stop.abort();
		}
		return new Response('{"repeated":false}\n');
	};

	async #claim(): Promise<string> {
		const job = this.#job;
		this.#job = undefined;
		return job ? `${JSON.stringify(job)}\n` : this.#stopped.then(() => '');
	}
}
