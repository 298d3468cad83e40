import { execFileSync } from 'node:child_process';

/** Returns the arguments that bash passes to quire for a command line, as buffers. */
export function argumentsOf(line) {
	const output = execFileSync('bash', ['-c', `quire() { printf '%s\\0' "$@"; }; ${line}`]);
	return output.toString('latin1').split('\0').slice(0, -1).map((arg) => Buffer.from(arg, 'latin1'));
}
