/** Returns the reason that an error's message implies, or ''. Brokers up to release dae24d8e send no reason. */
export function impliedReason(code: string, message: string): string {
	return code === 'quota' && /has reached its quota \S+: /.test(message) ? 'quota_reached' : '';
}

/** Older brokers reject these features as invalid arguments. Their wording is released, so it no longer changes. */
const rejections: [feature: string, message: RegExp][] = [
	['record IDs for appends', /^unknown query parameter "ids"/],
	['requests for a job by its ID', /^(there is no )?route \/v1\/topics\/.+\/queues\/.+\/jobs\//],
	['snoozing a job', /: unknown field "snooze"$/],
	['the settings max_rate and max_concurrency', /^(unknown queue|a queue has no) setting "max[-_](rate|concurrency)"/],
];

/** Returns the feature that an error shows the broker to lack, if any. */
export function missingFeature(code: string, message: string): string | undefined {
	return code === 'invalid_argument' ? rejections.find(([, pattern]) => pattern.test(message))?.[0] : undefined;
}
