// Copies the console's libraries from node_modules into the embedded directory, and prints the checksums for NOTICE.
// To upgrade a library, change its version in package.json, run `npm install && npm run vendor`, and update NOTICE.
import { createHash } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';

const modules = new URL('node_modules/', import.meta.url);
const target = new URL('../../internal/server/console/static/vendor/', import.meta.url);

for (const [file, name, path] of [
	['preact.js', 'preact', 'dist/preact.module.js'],
	['hooks.js', 'preact', 'hooks/dist/hooks.module.js'],
	['htm.js', 'htm', 'dist/htm.module.js'],
]) {
	const { version, license } = JSON.parse(await readFile(new URL(`${name}/package.json`, modules), 'utf8'));
	const source = (await readFile(new URL(`${name}/${path}`, modules), 'utf8'))
		.replace('from"preact"', 'from"./preact.js"') // an import map would be an inline script
		.replace(/\n\/\/# sourceMappingURL=.*/, '');
	const text = `// ${name} ${version}, ${path}, ${license} licence: see NOTICE.\n// @ts-nocheck\n${source.trim()}\n`;
	await writeFile(new URL(file, target), text);
	console.log(`${createHash('sha256').update(text).digest('hex')}  ${file}`);
}
