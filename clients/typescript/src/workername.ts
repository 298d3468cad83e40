import { randomId } from './write.js';

/** The parts of Node's `process` that other runtimes may lack. */
interface Process {
	pid?: number;
	getBuiltinModule?: (name: string) => { hostname: () => string };
}

const maxHostLength = 60;

let name: string | undefined;

/** Returns the name under which queues and groups list this process: HOST:PID, with a random part for what is unknown. */
export function defaultWorkerName(): string {
	const { process } = globalThis as { process?: Process };
	name ??= process?.pid === undefined ? `browser:${randomPart()}` : `${hostName(process).slice(0, maxHostLength)}:${process.pid}`;
	return name;
}

function hostName(process: Process): string {
	try {
		return process.getBuiltinModule?.('node:os').hostname() ?? `node-${randomPart()}`;
	} catch {
		return `node-${randomPart()}`; // A sandbox may forbid the call.
	}
}

function randomPart(): string {
	return randomId().slice(0, 8);
}
