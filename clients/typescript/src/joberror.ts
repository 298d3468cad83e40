/** One failed attempt of a job. */
export interface JobError {
	/** A redrive keeps the errors, so the numbers can start again within a list. */
	attempt: number;
	time: Date;
	/** The name of the worker, or '' if it is not known. */
	consumer: string;
	reason: string;
}

/** A JobError as it appears in JSON. */
export type WireJobError = Partial<Omit<JobError, 'time'> & { time: string }>;

/** Decodes the errors of a job's status or of a dead letter. */
export function decodeJobErrors(errors: WireJobError[] = []): JobError[] {
	return errors.map(({ attempt = 0, time = 0, consumer = '', reason = '' }) => ({ attempt, time: new Date(time), consumer, reason }));
}
