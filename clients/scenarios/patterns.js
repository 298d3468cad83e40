// Templates and expectations in scenario files. README.md describes both.

/** Replaces variables and `$repeat` lists in a value. */
export function expand(value, variables) {
	if (typeof value === 'string') {
		return value.replace(/\$\{([\w.]+)\}/g, (_, path) => lookUp(path, variables));
	}
	if (Array.isArray(value)) {
		return value.flatMap((item) => (item?.$repeat === undefined ? [expand(item, variables)] : repeat(item, variables)));
	}
	if (value?.$pad !== undefined) {
		return expand(value.$pad, variables).padEnd(value.length, '.');
	}
	if (isObject(value)) {
		return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, expand(item, variables)]));
	}
	return value;
}

function repeat({ $repeat: template, from = 0, count }, variables) {
	return Array.from({ length: count }, (_, i) => expand(template, { ...variables, i: String(from + i).padStart(5, '0') }));
}

function lookUp(path, variables) {
	const value = path.split('.').reduce((parent, name) => parent?.[name], variables);
	if (value === undefined) {
		throw new Error(`the variable ${path} is not set`);
	}
	return value;
}

/** Returns a description of the first difference between a value and an expectation, or undefined if they match. */
export function mismatch(actual, expected, path = 'result') {
	if (expected?.$unordered) {
		return unorderedMismatch(actual, expected.$unordered, path);
	}
	if (expected?.$match) {
		return typeof actual === 'string' && new RegExp(expected.$match).test(actual) ? undefined : `${path} is ${show(actual)}, expected /${expected.$match}/`;
	}
	if (expected?.$json) {
		return mismatch(JSON.parse(actual), expected.$json, path);
	}
	if (Array.isArray(expected) && actual?.length !== expected.length) {
		return `${path} has ${actual?.length} items, expected ${expected.length}: ${show(actual)}`;
	}
	if (isObject(expected) && isObject(actual)) {
		return Object.keys(expected).map((name) => mismatch(actual[name], expected[name], `${path}.${name}`)).find(Boolean);
	}
	return (actual ?? null) === expected ? undefined : `${path} is ${show(actual)}, expected ${show(expected)}`;
}

function unorderedMismatch(actual, expected, path) {
	const rest = Array.isArray(actual) ? [...actual] : [];
	for (const item of expected) {
		const found = rest.findIndex((candidate) => !mismatch(candidate, item));
		if (found < 0) {
			return `${path} lacks ${show(item)}: ${show(actual)}`;
		}
		rest.splice(found, 1);
	}
	return rest.length > 0 ? `${path} has unexpected items: ${show(rest)}` : undefined;
}

function isObject(value) {
	return typeof value === 'object' && value !== null;
}

function show(value) {
	return String(JSON.stringify(value)).slice(0, 400);
}
