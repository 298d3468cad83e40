// node consumer.js orders --group workers
import { parseArgs } from 'node:util';
import { Quire } from '@quirelog/client';

const { positionals: [topic = 'orders'], values } = parseArgs({ allowPositionals: true, options: { group: { type: 'string', default: 'workers' } } });
const stop = new AbortController();
process.once('SIGINT', () => stop.abort());

const quire = new Quire(); // connects to QUIRE_URL
try {
	for await (const record of quire.topic(topic).group(values.group, { signal: stop.signal })) {
		console.log(record.key, record.text);
	}
} catch (error) {
	if (!stop.signal.aborted) throw error;
}
