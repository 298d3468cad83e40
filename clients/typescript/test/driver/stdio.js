import { createInterface } from 'node:readline';

/** Sends the greeting, then executes commands concurrently until standard input closes. */
export async function serve(greeting, execute) {
	const send = (message) => process.stdout.write(`${JSON.stringify(message)}\n`);
	send({ id: 0, ...greeting });
	for await (const line of createInterface({ input: process.stdin })) {
		const command = JSON.parse(line);
		execute(command).then(send, (error) => send({ id: command.id, error: { message: String(error) } }));
	}
}
