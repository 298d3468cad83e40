import { checkArgument } from './check.js';

/** Settings of a topic or a queue by name, such as `retention_age` or `max_attempts`. */
export type TopicSettings = Record<string, string | number | boolean>;

/** Converts all settings to strings, which brokers of every version accept. */
export function encodeSettings(settings: TopicSettings): Record<string, string> {
	checkArgument('the settings', settings, 'object');
	return Object.fromEntries(
		Object.entries<TopicSettings[string] | undefined>(settings)
			.filter(([, value]) => value !== undefined)
			.map(([name, value]) => [name, String(value)]),
	);
}
