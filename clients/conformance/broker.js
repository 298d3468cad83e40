// The broker that the tests of others are run against.
import { Broker } from '../scenarios/broker.js';

export async function setup() {
	const broker = await Broker.create('--http-cors', 'https://example.com');
	process.env.BROKER_URL = broker.address;
	return () => broker.remove();
}
