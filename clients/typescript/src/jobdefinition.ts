import { type Bytes, encodeJSON } from './bytes.js';
import { checkArgument, checkOptions } from './check.js';
import { describeError, invalidArgument, RejectError } from './errors.js';
import type { NewRecord } from './newrecord.js';
import { pathSegment } from './paths.js';
import type { Quire } from './quire.js';
import type { CallOptions } from './request.js';
import { describeIssues, type StandardSchema, type Validation } from './schema.js';
import type { Transaction } from './transaction.js';
import type { Enqueued } from './upload.js';

/** The optional parts of a new job. */
export type JobOptions = Pick<NewRecord, 'key' | 'delay' | 'messageId' | 'headers'>;

/** The options of `JobDefinition.enqueue`. */
export type EnqueueOptions = JobOptions & CallOptions;

/**
 * Defines a kind of job, whose arguments are stored as plain JSON. With a schema, their type is inferred, and both the
 * producer and the worker check them. Without one, as in `defineJob<Mail>('mails', 'sender')`, only the compiler does.
 */
export function defineJob<Input = unknown, Args = Input>(topic: string, queue: string, schema?: StandardSchema<Input, Args>): JobDefinition<Input, Args> {
	return new JobDefinition(topic, queue, schema);
}

/**
 * A kind of job, which producers and workers share. Producers pass an Input, and handlers get the Args that the schema makes
 * of it. A queue receives every record of its topic, so each kind of job needs a topic of its own.
 */
export class JobDefinition<Input = unknown, Args = Input> {
	readonly #schema: StandardSchema<Input, Args> | undefined;

	constructor(readonly topic: string, readonly queue: string, schema?: StandardSchema<Input, Args>) {
		[topic, queue].forEach(pathSegment);
		if (schema !== undefined) {
			checkArgument('the schema', schema, 'schema');
		}
		this.#schema = schema;
	}

	/** Adds a job. If the schema rejects its arguments, it throws `invalid_argument` and sends nothing. */
	async enqueue(quire: Quire, args: Input, options: EnqueueOptions = {}): Promise<Enqueued> {
		checkArgument('the first argument of enqueue', quire, 'client');
		const record = newRecord(args, options);
		checkValid(await this.#validate(record.value));
		return quire.topic(this.topic).enqueue(record, options);
	}

	/**
	 * Adds a job when a transaction commits, such as `job.tx`. It checks the arguments like `enqueue`, unless the schema is
	 * asynchronous; then only the worker does.
	 */
	enqueueIn(tx: Transaction, args: Input, options: JobOptions = {}): void {
		checkArgument('the first argument of enqueueIn', tx, 'transaction');
		const record = newRecord(args, options);
		const validation = this.#validate(record.value);
		if ('then' in validation) {
			validation.catch(() => undefined);
		} else {
			checkValid(validation);
		}
		tx.append(this.topic, record);
	}

	/** Returns the arguments in the value of a job or a dead letter. It throws a RejectError with the field and the cause. */
	async decode(value: Bytes): Promise<Args> {
		const validation = await this.#validate(value);
		if (validation.issues) {
			throw new RejectError(describeIssues(validation.issues));
		}
		return validation.value;
	}

	/** A producer also validates the JSON instead of the original value, because that is what the worker will see. */
	#validate(value: Bytes): Validation<Args> | Promise<Validation<Args>> {
		let parsed: unknown;
		try {
			parsed = JSON.parse(typeof value === 'string' ? value : new TextDecoder('utf-8', { fatal: true }).decode(value));
		} catch (error) {
			return { issues: [{ message: `not JSON: ${describeError(error)}` }] };
		}
		return this.#schema ? this.#schema['~standard'].validate(parsed) : { value: parsed as Args };
	}
}

function newRecord(args: unknown, options: JobOptions): NewRecord & { value: string } {
	checkOptions(options, {});
	return { ...options, value: encodeJSON(args) };
}

function checkValid({ issues }: Validation<unknown>): void {
	if (issues) {
		throw invalidArgument(describeIssues(issues));
	}
}
