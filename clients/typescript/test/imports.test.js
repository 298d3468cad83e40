import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { test } from 'node:test';

test('the modules have no import cycle, not even through types', () => {
	const source = new URL('../src/', import.meta.url);
	const acyclic = new Set();
	const visit = (file, importers) => {
		assert.ok(!importers.includes(file), `import cycle: ${[...importers, file].join(' > ')}`);
		if (!acyclic.has(file)) {
			for (const [, name] of readFileSync(new URL(file, source), 'utf8').matchAll(/ from '\.\/(\w+)\.js';/g)) {
				visit(`${name}.ts`, [...importers, file]);
			}
			acyclic.add(file);
		}
	};
	for (const file of readdirSync(source)) {
		visit(file, []);
	}
});
