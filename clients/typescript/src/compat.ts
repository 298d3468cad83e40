/** Returns the reason that an error's message implies, or ''. Brokers up to release dae24d8e send no reason. */
export function impliedReason(code: string, message: string): string {
	return code === 'quota' && /has reached its quota \S+: /.test(message) ? 'quota_reached' : '';
}

/** Older brokers reject these features as invalid arguments. Their wording is released, so it no longer changes. */
const rejections: [feature: string, message: RegExp, level?: number][] = [
	['record IDs for appends', /^unknown query parameter "ids"/],
	['requests for a job by its ID', /^(there is no )?route \/v1\/topics\/.+\/queues\/.+\/jobs\//],
	['snoozing a job', /: unknown field "snooze"$/],
	['the settings max_rate and max_concurrency', /^(unknown queue|a queue has no) setting "max[-_](rate|concurrency)"/],
	['the setting max_backoff', /^(unknown queue|a queue has no) setting "max[-_]backoff"/, 10],
	['effects that commit with a failure', /: unknown field "(nack|reject)"$/, 10],
];

/** Returns the feature that an error shows the broker to lack, if any. */
export function missingFeature(code: string, message: string): { name: string; level: number | undefined } | undefined {
	const found = code === 'invalid_argument' ? rejections.find(([, pattern]) => pattern.test(message)) : undefined;
	return found && { name: found[0], level: found[2] };
}
