import { execFile } from 'node:child_process';
import { setTimeout } from 'node:timers/promises';

/** How long a client may take for one step, in milliseconds. It only ends a step that hangs. */
export const STEP_LIMIT = 90_000;

export const lines = (text) => text.split('\n').filter(Boolean);

/** Runs a program with these lines on stdin. It returns stdout and stderr, and throws if the program fails. */
export function run([program, ...args], input = []) {
	return new Promise((resolve, reject) => {
		const options = { timeout: STEP_LIMIT, killSignal: 'SIGKILL', maxBuffer: 64 << 20 };
		const child = execFile(program, args, options, (error, stdout, stderr) => (error ? reject(error) : resolve({ stdout, stderr })));
		// A program that exits without reading its input is reported by its status.
		child.stdin.on('error', () => {});
		child.stdin.end(input.map((line) => `${line}\n`).join(''));
	});
}

/** Polls until the condition holds. */
export async function until(what, condition) {
	const deadline = Date.now() + STEP_LIMIT;
	while (!(await condition())) {
		if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`);
		await setTimeout(200);
	}
}
