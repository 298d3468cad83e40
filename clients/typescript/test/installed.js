// Runs the example from an installed copy of the package: node installed.js DIRECTORY
import { spawn } from 'node:child_process';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

import { Broker } from '../../scenarios/broker.js';

const directory = resolve(process.argv[2]);
const require = createRequire(join(directory, 'index.js'));
const { Quire } = await import(pathToFileURL(require.resolve('@quirelog/client')).href);
const broker = await Broker.create();
const quire = new Quire(broker.address);
await quire.create('orders');
await quire.topic('orders').append({ key: 'ann', value: '1 book' });
const example = join(directory, 'node_modules/@quirelog/client/examples/consumer.js');
const consumer = spawn(process.execPath, [example, 'orders', '--group', 'workers'], {
	env: { ...process.env, QUIRE_URL: broker.address }, stdio: ['ignore', 'pipe', 'inherit'],
});
const line = await new Promise((found) => consumer.stdout.once('data', (chunk) => found(String(chunk).trim())));
consumer.kill('SIGINT');
const status = await new Promise((ended) => consumer.once('exit', ended));
await broker.remove();
if (line !== 'ann 1 book' || status !== 0) {
	throw new Error(`the example printed ${line} and ended with ${status}`);
}
console.log('the installed example works');
