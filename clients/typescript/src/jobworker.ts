import { onAbort } from './abort.js';
import { checkArgument, checkOptions } from './check.js';
import { invalidArgument } from './errors.js';
import type { Job } from './job.js';
import type { JobDefinition } from './jobdefinition.js';
import { type Middleware, type TypedHandler, typedHandler } from './middleware.js';
import { checkProcessArguments, type JobHandler, type ProcessOptions } from './process.js';
import type { QueueOptions } from './queue.js';
import type { Quire } from './quire.js';
import type { CallOptions } from './request.js';

/** The options that apply to all queues of a worker. */
export interface JobWorkerOptions extends Pick<ProcessOptions, 'shutdownTimeout' | 'logger' | 'onWait'>, Pick<QueueOptions, 'consumer'> {
	/** Wraps every handler. The first middleware is the outermost. */
	middleware?: Middleware[];
	/**
	 * Called when an attempt fails, before the queue is told, so it can add to `job.failureTx`. It has a handler's time limit. It
	 * also gets jobs that do not decode or could not be settled. The warning is logged too. If it throws, the worker stops.
	 */
	onError?: (error: unknown, job: Job, source: { topic: string; queue: string }) => unknown;
}

/** The options of one queue's handler. */
export type HandlerOptions = Pick<ProcessOptions, 'concurrency' | 'timeout' | 'lease'>;

interface Registration {
	topic: string;
	queue: string;
	handler: JobHandler;
	options: HandlerOptions;
}

/** JobWorker runs `Queue.process` for several kinds of job, and stops them together. It never changes a queue's settings. */
export class JobWorker {
	readonly #quire: Quire;
	readonly #options: JobWorkerOptions;
	readonly #registrations: Registration[] = [];
	#running = false;

	constructor(quire: Quire, options: JobWorkerOptions = {}) {
		checkArgument('the first argument of JobWorker', quire, 'client');
		checkOptions(options, { middleware: 'functions', onError: 'function' });
		this.#quire = quire;
		this.#options = options;
	}

	/** Sets the handler for a kind of job. A job whose payload does not decode becomes a dead letter, and never reaches it. */
	handle<Input, Args>(definition: JobDefinition<Input, Args>, handler: TypedHandler<Args>, options: HandlerOptions = {}): this {
		checkArgument('the first argument of handle', definition, 'definition');
		checkProcessArguments(handler as JobHandler, options);
		const { topic, queue } = definition;
		if (this.#running) {
			throw invalidArgument('the worker is already running', 'call handle before run');
		}
		if (this.#registrations.some((other) => other.topic === topic && other.queue === queue)) {
			throw invalidArgument(`queue ${queue} of topic ${topic} already has a handler`, 'give each kind of job a topic of its own');
		}
		this.#registrations.push({ topic, queue, handler: typedHandler(definition, handler, this.#options.middleware ?? []), options });
		return this;
	}

	/**
	 * Handles jobs until the signal aborts, and then waits for the running handlers, at most for `shutdownTimeout`. If one
	 * queue fails as `Queue.process` can, all of them stop in the same way, and the promise rejects.
	 */
	async run(options: CallOptions = {}): Promise<void> {
		checkOptions(options, { signal: 'signal' });
		if (this.#running) {
			throw invalidArgument('the worker is already running');
		}
		if (this.#registrations.length === 0) {
			throw invalidArgument('the worker has no handler', 'call handle before run');
		}
		const stopping = new AbortController();
		const stop = () => {
			stopping.abort();
		};
		const unsubscribe = onAbort(options.signal, stop);
		this.#running = true;
		const results = await Promise.allSettled(this.#registrations.map((registration) => this.#process(registration, stopping.signal, stop).finally(stop)));
		this.#running = false;
		unsubscribe();
		const failure = results.find((result) => result.status === 'rejected');
		if (failure) {
			throw failure.reason;
		}
	}

	async #process({ topic, queue, handler, options }: Registration, signal: AbortSignal, stop: () => void): Promise<void> {
		const { logger, onError } = this.#options;
		const processOptions = {
			...this.#options,
			...options,
			signal,
			logger: logger ?? this.#quire.logger,
			onError: (error: unknown, job: Job) => onError?.(error, job, { topic, queue }),
		};
		const { consumer = '' } = this.#options;
		await this.#quire.topic(topic).queue(queue, { consumer }).processUntilStopped(handler, processOptions, stop, true);
	}
}
