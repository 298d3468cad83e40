// Checks of argument types, for callers that the compiler has not checked. Without them, a wrong type is either ignored
// or fails far from its cause.
import { invalidArgument } from './errors.js';

/** A type that an argument can have. */
interface Kind {
	description: string;
	accepts: (value: unknown) => boolean;
}

function isTime(value: unknown): boolean {
	// Libraries for dates have the same method as Date.
	return typeof (value as Partial<Date>).toISOString === 'function' && !Number.isNaN(Number(value));
}

/** A number is rejected because its unit would be a guess: a TTL that is taken as milliseconds instead of seconds loses data. */
function isDuration(value: unknown): boolean {
	return typeof value === 'string' || value === 0;
}

function isObject(value: unknown): boolean {
	return typeof value === 'object' && !(Symbol.iterator in (value as object));
}

function hasMethod(name: string): (value: unknown) => boolean {
	return (value) => typeof (value as Record<string, unknown> | undefined)?.[name] === 'function';
}

const kinds = {
	boolean: { description: 'true or false', accepts: (value) => typeof value === 'boolean' },
	flag: { description: 'true or false', accepts: (value) => typeof value === 'boolean' || value === 0 || value === 1 },
	count: { description: 'a whole number', accepts: Number.isInteger },
	number: { description: 'a number', accepts: (value) => typeof value !== 'object' && Number.isFinite(Number(value)) },
	string: { description: 'a string', accepts: (value) => typeof value === 'string' },
	strings: { description: 'an array of strings', accepts: (value) => Array.isArray(value) && value.every((item) => typeof item === 'string') },
	name: { description: 'a string', accepts: (value) => typeof value === 'string' || typeof value === 'number' },
	duration: { description: "a string with a unit, such as '500ms', '30s' or '7d'", accepts: isDuration },
	delay: { description: "a Date or a string with a unit, such as '500ms' or '10m'", accepts: (value) => isDuration(value) || isTime(value) },
	snooze: {
		description: "a string with a unit such as '10m', a number of milliseconds or a Date",
		accepts: (value) => typeof value === 'string' || Number.isFinite(value) || isTime(value),
	},
	time: { description: 'a valid Date', accepts: isTime },
	position: { description: "a Date or a string, such as 'start', '90m' or a cursor", accepts: (value) => typeof value === 'string' || isTime(value) },
	function: { description: 'a function', accepts: (value) => typeof value === 'function' },
	functions: { description: 'an array of functions', accepts: (value) => Array.isArray(value) && value.every((item) => typeof item === 'function') },
	signal: { description: 'an AbortSignal', accepts: (value) => typeof (value as Partial<AbortSignal>).addEventListener === 'function' },
	transaction: { description: 'a Transaction', accepts: hasMethod('ownWrite') },
	client: { description: 'a Quire client', accepts: hasMethod('topic') },
	definition: { description: 'the result of defineJob', accepts: hasMethod('decode') },
	schema: { description: 'a Standard Schema, such as one from zod or valibot', accepts: (value) => hasMethod('validate')((value as Record<string, unknown>)['~standard']) },
	logger: { description: 'an object with the method warn', accepts: hasMethod('warn') },
	object: { description: 'a plain object', accepts: isObject },
} satisfies Record<string, Kind>;

type KindName = keyof typeof kinds;

/** Throws `invalid_argument` unless a required argument is of the given kind. */
export function checkArgument(name: string, value: unknown, kind: KindName): void {
	const { description, accepts }: Kind = kinds[kind];
	if (value === undefined || value === null || !accepts(value)) {
		throw invalidArgument(`${name} must be ${description}, got ${show(value)}`);
	}
}

/** Throws `invalid_argument` unless `options` is an object whose listed properties are unset or of the given kinds. */
export function checkOptions<T extends object>(options: T, expected: { [Name in keyof T]?: KindName }, what = 'the options'): void {
	checkArgument(what, options, 'object');
	for (const [name, kind] of Object.entries(expected) as [keyof T & string, KindName][]) {
		if ((options[name] ?? null) !== null) {
			checkArgument(name, options[name], kind);
		}
	}
}

/** Returns the digits of a counter's delta. */
export function deltaText(delta: unknown): string {
	if (typeof delta === 'bigint' || Number.isInteger(delta) || (typeof delta === 'string' && /^\s*[+-]?\d+\s*$/.test(delta))) {
		return BigInt(delta as bigint | number | string).toString();
	}
	throw invalidArgument(`delta must be a whole number, got ${show(delta)}`);
}

/** Describes a value for an error message. */
export function show(value: unknown): string {
	switch (typeof value) {
		case 'string':
			return JSON.stringify(value.slice(0, 100));
		case 'function':
			return 'a function';
		case 'object':
			return value === null ? 'null' : `an object of type ${Object.prototype.toString.call(value).slice('[object '.length, -1)}`;
		default:
			return String(value);
	}
}
