/** Returns the reason that an error's message implies, or ''. Brokers up to release dae24d8e send no reason. */
export function impliedReason(code: string, message: string): string {
	return code === 'quota' && /has reached its quota \S+: /.test(message) ? 'quota_reached' : '';
}
