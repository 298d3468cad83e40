// The broker that the tests of others are run against.
import { Broker } from '../scenarios/broker.js';

export async function setup() {
	let end;
	const broker = await Broker.start({ after: (f) => (end = f) }, '--http-cors', 'https://example.com');
	process.env.BROKER_URL = broker.address;
	return end;
}
