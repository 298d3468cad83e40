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
	type Mail = { to: string; text: string };
	declare const mails: import('@quirelog/client').JobDefinition<Mail>;
	declare const receipts: import('@quirelog/client').JobDefinition<{ to: string }>;
	declare const worker: import('@quirelog/client').JobWorker;
	declare const sendMail: import('@quirelog/client').TypedHandler<Mail>;
	declare const assert: { deepEqual(actual: unknown, expected: unknown): void };
	declare const process: { once(event: string, listener: () => void): void };
	declare function save(cursor: string): Promise<void>;
	declare function send(to: import('@quirelog/client').Bytes, text: string, options: { signal: AbortSignal }): Promise<void>;
`;

/** The types that a job's definition infers. A line after @ts-expect-error must not compile. */
const inference = `
	import { defineJob } from '@quirelog/client';
	import { testHandler } from '@quirelog/client/testing';
	import * as v from 'valibot';
	import { z } from 'zod';

	const withZod = defineJob('t', 'q', z.object({ copies: z.number().default(1) }));
	const withValibot = defineJob('t', 'q', v.object({ copies: v.pipe(v.string(), v.transform(Number)) }));
	const unchecked = defineJob<{ copies: number }>('t', 'q');
	await withZod.enqueue(quire, {});
	await withValibot.enqueue(quire, { copies: '1' });
	worker.handle(withZod, ({ args }) => args.copies.toFixed()).handle(withValibot, ({ args }) => args.copies.toFixed());
	// @ts-expect-error
	await withZod.enqueue(quire, { copies: '1' });
	// @ts-expect-error
	withValibot.enqueueIn(job.tx, { copies: 1 });
	// @ts-expect-error
	worker.handle(unchecked, ({ args }) => args.to);
	// @ts-expect-error
	await testHandler(unchecked, () => {}, {});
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
	const files = new Map([[pathOf('context.d.ts'), context], [pathOf('inference.ts'), inference], ...examplesOf('../README.md'), ...examplesOf('../../../docs/use/tracing.md')]);
	assert.ok(files.size > 10);
	const options = { strict: true, noEmit: true, skipDefaultLibCheck: true, types: [], target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.NodeNext };
	const host = ts.createCompilerHost(options);
	const { readFile } = host;
	host.readFile = (name) => files.get(name) ?? readFile(name);
	const program = ts.createProgram([...files.keys()], options, host);
	const ownFiles = program.getSourceFiles().filter(({ fileName }) => !fileName.includes('/node_modules/'));
	const diagnostics = ownFiles.flatMap((file) => ts.getPreEmitDiagnostics(program, file));
	assert.equal(ts.formatDiagnostics(diagnostics, host), '');
});
