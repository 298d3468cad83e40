import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

import ts from 'typescript';

/** What the examples use without defining it. */
const context = `
	declare const Quire: typeof import('@quirelog/client').Quire;
	declare const quire: import('@quirelog/client').Quire;
	declare const orders: import('@quirelog/client').Topic, accounts: typeof orders, invoices: typeof orders;
	declare const job: import('@quirelog/client').Job;
	declare const signal: AbortSignal;
	declare const savedCursor: string | undefined;
	declare const cart: { customer: string }[];
	declare const identityProvider: { token(): Promise<string> };
	declare function handle(record: import('@quirelog/client').QuireRecord): Promise<void>;
	declare function audit(record: import('@quirelog/client').QuireRecord): Promise<void>;
	declare function save(cursor: string): Promise<void>;
	declare function send(to: import('@quirelog/client').Bytes, text: string, options: { signal: AbortSignal }): Promise<void>;
`;

const pathOf = (name) => fileURLToPath(new URL(name, import.meta.url));

/** Returns each example of a document as a module, in which it has the same line numbers. */
function examplesOf(document) {
	const text = readFileSync(pathOf(document), 'utf8');
	return [...text.matchAll(/^```ts\n(.*?)^```/gms)].map(({ 1: code, index }, i) => [
		pathOf(`${document.split('/').at(-1)}.${i}.ts`),
		`${text.slice(0, index).replace(/[^\n]/g, '')}\n${code}export {};`,
	]);
}

test('the examples in the documents compile with tsc --strict', () => {
	const files = new Map([[pathOf('context.d.ts'), context], ...examplesOf('../README.md'), ...examplesOf('../../../docs/use/tracing.md')]);
	assert.ok(files.size > 10);
	const options = { strict: true, noEmit: true, skipDefaultLibCheck: true, types: [], target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.NodeNext };
	const host = ts.createCompilerHost(options);
	const { readFile } = host;
	host.readFile = (name) => files.get(name) ?? readFile(name);
	const diagnostics = ts.getPreEmitDiagnostics(ts.createProgram([...files.keys()], options, host));
	assert.equal(ts.formatDiagnostics(diagnostics, host), '');
});
