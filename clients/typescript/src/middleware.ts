import type { Job } from './job.js';
import type { JobDefinition } from './jobdefinition.js';
import type { JobHandler } from './process.js';
import { traceWork, type Tracing } from './tracing.js';

/** A job with its decoded arguments. */
export interface TypedJob<Args = unknown> extends Job {
	readonly args: Args;
	readonly topic: string;
	readonly queue: string;
}

/** Works on one job. Returning acknowledges the job, throwing retries it, and throwing a RejectError dead-letters it. */
export type TypedHandler<Args> = (job: TypedJob<Args>) => unknown;

/** Wraps the handlers of a worker. It calls `next` to continue, and its own result decides the job's as a handler's does. */
export type Middleware = (job: TypedJob, next: () => Promise<void>) => unknown;

/** Returns a middleware that runs the later ones and the handler in a span. A client with the option `tracing` needs none. */
export function traceJobs(tracing: Tracing): Middleware {
	return (job, next) => traceWork(tracing, job.topic, job, next);
}

/** Returns the handler for `Queue.process` that decodes a job and passes it through the middleware, outermost first. */
export function typedHandler<Input, Args>(definition: JobDefinition<Input, Args>, handler: TypedHandler<Args>, middleware: Middleware[]): JobHandler {
	const { topic, queue } = definition;
	return async (claimed) => {
		const job = Object.assign(claimed, { args: await definition.decode(claimed.value), topic, queue });
		const run = async (depth: number): Promise<void> => {
			const wrapper = middleware[depth];
			await (wrapper ? callMiddleware(wrapper, job, () => run(depth + 1)) : handler(job));
		};
		await run(0);
	};
}

/** If a middleware forgets to await `next`, the job would be acknowledged while its handler is running, or after it failed. */
async function callMiddleware(middleware: Middleware, job: TypedJob, next: () => Promise<void>): Promise<void> {
	const calls: WatchedCall[] = [];
	await middleware(job, () => {
		const result = next();
		const call = new WatchedCall((resolve, reject) => {
			result.then(resolve, reject);
		});
		void Promise.prototype.then.call(call, undefined, () => undefined); // A failure is thrown below, so it is not unhandled.
		calls.push(call);
		return call;
	});
	await Promise.all(calls.filter(({ observed }) => !observed));
}

/** A promise that records whether anything has asked for its result. `await` calls the `then` of a subclass. */
class WatchedCall extends Promise<void> {
	observed = false;

	static override get [Symbol.species](): PromiseConstructor {
		return Promise;
	}

	override then: Promise<void>['then'] = (...callbacks) => {
		this.observed = true;
		return super.then(...callbacks);
	};
}
