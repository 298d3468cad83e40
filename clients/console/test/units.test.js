// Tests of the modules that need no browser.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { encodeRoute, path } from '../../../internal/server/console/static/lib/api.js';
import { count } from '../../../internal/server/console/static/lib/format.js';
import { formatJSON, parseJSON } from '../../../internal/server/console/static/lib/json.js';
import { layOut, loadsOf, relativesOf } from '../../../internal/server/console/static/lib/lineage.js';
import { rank } from '../../../internal/server/console/static/lib/rank.js';
import { command } from '../../../internal/server/console/static/lib/shell.js';
import { fromHex, visible } from '../../../internal/server/console/static/lib/text.js';
import { argumentsOf } from '../support/shell.js';

test('64-bit integers are parsed and formatted exactly', () => {
	const parsed = parseJSON('{"a":18446744073709551615,"b":-9007199254740993,"c":"\\" 9007199254740993","d":0.12345678901234567,"e":7}');
	assert.deepEqual(parsed, { a: '18446744073709551615', b: '-9007199254740993', c: '" 9007199254740993', d: 0.12345678901234566, e: 7 });
	assert.equal(count(parsed.a), '18,446,744,073,709,551,615');
});

test('formatting JSON changes only white space', () => {
	const format = (text) => formatJSON(text)?.map((token) => token.text).join('');
	assert.equal(format('{"2":9007199254740993, "1":[1.10,{}],"1":"\\u0041 ,"}'), '{\n  "2": 9007199254740993,\n  "1": [\n    1.10,\n    {}\n  ],\n  "1": "\\u0041 ,"\n}');
	for (const text of ['{"a":', '12', '{} x', '']) assert.equal(format(text), undefined);
});

test('hidden characters become escapes', () => {
	assert.equal(visible('a\u202eb\x1b[0m\u200b\u0085\n👩‍🚀é'), 'a\\u{202e}b\\x1b[0m\\u{200b}\\u{85}\n👩‍🚀é');
});

test('hexadecimal input is validated', () => {
	assert.deepEqual(fromHex('ff 00\nA1'), Uint8Array.of(255, 0, 161));
	assert.deepEqual([fromHex('f'), fromHex('zz')], [null, null]);
});

test('bash passes the arguments of a command unchanged', () => {
	const words = ['', 'a b', "it's", '"$HOME" `x` $(x)', '*', '~', '#', '=x', '!1', 'a\nb\\n', '\u202eé\'', '{a,b}'];
	const args = argumentsOf(command('cache put', [...words, { base64: '/+4n' }], { ttl: '1 m', skipped: undefined, keep: true }));
	const want = ['cache', 'put', ...words, Buffer.of(0xff, 0xee, 0x27), '--ttl', '1 m', '--keep'];
	assert.deepEqual(args, want.map((word) => Buffer.from(word)));
	assert.equal(command('cache get', ['t', '--json'], { read: 'quorum' }), 'quire cache get --read quorum -- t --json');
	assert.match(command('cache delete', ['t', 'a\0b']), /^# /);
});

const at = (seconds) => new Date(1000 * seconds).toISOString();
const range = (id, first, last, created, parents, children, origin) => ({
	id, first_position: first.padEnd(16, '0'), last_position: last.padEnd(16, 'f'), created: at(created), parents, children, origin,
});
const view = { from: 0, to: 100_000, whole: true, left: 0, right: 1000, top: 0, height: 400 };
// Range 1 splits, its right half splits again at once, and the two leftmost ranges merge later.
const history = [
	range(6, '0', 'b', 75, [2, 4], [], 'merge'),
	range(1, '0', 'f', 0, [], [2, 3], 'created'),
	range(2, '0', '7', 25, [1], [6], 'split'),
	range(3, '8', 'f', 25, [1], [4, 5], 'split'),
	range(4, '8', 'b', 25, [3], [6], 'split'),
	range(5, 'c', 'f', 25, [3], [], 'split'),
];

test('tiles cover the picture without overlapping', () => {
	const { tiles, changes, bottom, yAt, timeAt } = layOut(history, view);
	for (let x = 0.5; x < 1000; x += 37) {
		for (let y = 0.5; y < bottom; y += 11) {
			assert.equal(tiles.filter((t) => t.left <= x && x < t.right && t.top <= y && y < t.bottom).length, 1, `at ${x}, ${y}`);
		}
	}
	assert.ok(tiles.every((t) => t.bottom - t.top >= 44));
	assert.deepEqual(changes.map((c) => [c.origin, c.y]), [['split', 100], ['split', 144], ['merge', 344]]);
	assert.deepEqual([yAt(50_000), timeAt(244), timeAt(120)], [244, 50_000, 25_000]);
});

test('a period leaves out the ranges that ended before it', () => {
	assert.deepEqual(layOut(history, { ...view, from: 50_000, whole: false }).tiles.map((t) => t.id), ['2', '4', '5', '6']);
});

test("load is a rate over the part of a step in the range's lifetime", () => {
	const histogram = { from: at(0), step_us: 50e6, ranges: [{ id: 2, counts: [250, 500] }] };
	assert.deepEqual(loadsOf(layOut(history, view).tiles, histogram).get('2').map((l) => l.rate), [10, 20]);
});

test('relatives are ancestors and descendants, not siblings', () => {
	assert.deepEqual([...relativesOf(history, '4')].sort(), ['1', '3', '4', '6']);
});

test('segments that a proxy or browser would change move to the query', () => {
	assert.equal(encodeRoute(path`topics/${'a/b/c'}/queues/${'..'}`, { max: 1 }), 'topics/-/queues/-?max=1&segment=a%2Fb%2Fc&segment=..');
	assert.equal(encodeRoute(path`topics/${'-'}/groups/${'a-b%2F'}`, {}), 'topics/-/groups/a-b%252F?segment=-');
});

test('problems are ranked by severity, with a cause above its consequences', () => {
	const ranked = (...names) => rank(names.map((name) => {
		const [kind, href] = name.replace('!', '').split(' ');
		return { name, kind, href, severity: name.startsWith('!') ? 'critical' : 'warning' };
	})).map((p) => p.name);
	assert.deepEqual(
		ranked('dead_letters a', 'topics_under_replicated', '!reader_blocked a', '!topics_blocked', 'exposed', 'node_dead', 'reader_stalled b'),
		['node_dead', '!topics_blocked', '!reader_blocked a', 'topics_under_replicated', 'exposed', 'reader_stalled b', 'dead_letters a'],
	);
	assert.deepEqual(ranked('!reader_blocked a', 'reader_stalled b', '!storage_quota'), ['!storage_quota', '!reader_blocked a', 'reader_stalled b']);
	assert.deepEqual(ranked('reader_stalled a', 'reader_stalled b', '!records_missed b'), ['reader_stalled b', '!records_missed b', 'reader_stalled a']);
});
