// The unfinished transactions of Kafka producers, which delay the readers of their partitions.
import { get, path, post } from '../lib/api.js';
import { count, duration, plural } from '../lib/format.js';
import { usePoll } from '../lib/poll.js';
import { usePermissions } from '../lib/session.js';
import { command } from '../lib/shell.js';
import { html } from '../lib/view.js';
import { Action, Form } from './action.js';
import { Badge, Card, Facts } from './page.js';
import { Loaded } from './states.js';
import { table } from './table.js';
import { Inline } from './value.js';

/**
 * @import {Int} from '../lib/json.js'
 * @typedef {{topic: string, partition: number, held_records: Int, unavailable?: boolean}} Partition
 * @typedef {{reference: string, transactional_id?: string, identity?: string, state: string, age_seconds: number,
 *   timeout_seconds?: number, partitions: Partition[], groups: string[]}} Transaction
 */

/** A healthy producer nearly always has a transaction that is younger than this, in seconds. Showing it would make the page jump. */
const notableAge = 2;
const maxRows = 5;

/** @param {Partition[]} partitions */
function heldIn(partitions) {
	const sum = partitions.reduce((n, p) => n + BigInt(p.held_records), 0n);
	return (partitions.some((p) => p.unavailable) ? 'at least ' : '') + count(sum);
}

/** @param {Partition[]} partitions */
const numbersOf = (partitions) => (partitions.length > 6 ? plural(partitions.length, 'partition') : partitions.map((p) => p.partition).join(', '));

/** @param {Transaction} t */
function ending({ state, age_seconds: age, timeout_seconds: timeout = 0 }) {
	return state === 'open' && age < timeout ? `in ${duration(timeout - age)}` : html`<${Badge} tone="warning">${state === 'open' ? 'overdue' : state}<//>`;
}

/** Shows nothing unless a transaction delays the topic or the Kafka group. @param {{topic: string, group?: string}} props */
export function KafkaTransactions({ topic, group }) {
	/** @type {import('../lib/poll.js').Polled<{topic: string, transactions: Transaction[]}>} */
	const polled = usePoll((signal) => get('kafka-transactions', { query: { topic, 'kafka-group': group }, signal }), [topic, group], 3000);
	const may = usePermissions(topic).data;
	const rows = polled.data?.transactions.filter((t) => t.age_seconds >= notableAge) ?? [];
	if (rows.length === 0) return null;
	const here = (/** @type {Transaction} */ t) => t.partitions.filter((p) => p.topic === polled.data?.topic);
	const note = rows.length > maxRows ? `the oldest ${maxRows}; quire kafka-txn list shows more` : 'readers wait until they end';
	const abort = (/** @type {Transaction} */ t) => may && t.state === 'open' && html`
		<${Action} label="Abort" title="Abort a Kafka transaction" permission=${here(t).length > 0 ? may.manage : undefined}>
			<${AbortForm} of=${t} />
		<//>`;
	return html`
		<div class="full-row"><${Loaded} from=${polled}>${() => html`
			<${Card} title="Open Kafka transactions" note=${note}>
				${table(rows.slice(0, maxRows), [
					['Transactional ID', (t) => html`<${Inline} of=${t.transactional_id ?? t.reference} />`, 'fill'],
					['Identity', (t) => t.identity ?? '–', 'wide'],
					['Age', (t) => duration(t.age_seconds), 'number'],
					['Times out', ending, 'number wide'],
					['Partitions', (t) => numbersOf(here(t)) || 'pending offsets', 'number wide'],
					['Held back', (t) => heldIn(here(t)), 'number'],
					['', abort],
				], { id: (t) => t.reference })}
			<//>`}
		<//></div>`;
}

/** @param {{of: Transaction}} props */
function AbortForm({ of: t }) {
	const route = path`kafka-transactions/${t.reference}/abort`;
	const loses = "This discards the transaction's records and offsets, and fences its producer. If the records belong to a completed "
		+ 'Flink checkpoint, they are lost: restart that job instead.';
	return html`
		<${Form} submit="Abort" loses=${loses} command=${command('kafka-txn abort', [t.reference])}
			run=${() => post(route).then(() => 'Aborted the transaction')}>
			<${Facts} of=${[
				['Transactional ID', html`<${Inline} of=${t.transactional_id} limit=${1024} />`],
				['Identity', t.identity],
				['Open for', duration(t.age_seconds)],
				['Writes to', [...new Set(t.partitions.map((p) => p.topic))].join(', ')],
				['Offsets of', t.groups.length > 0 && html`<${Inline} of=${t.groups.join(', ')} />`],
			]} />
		<//>`;
}
