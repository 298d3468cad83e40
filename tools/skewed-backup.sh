#!/usr/bin/env bash
# Writes the backup in internal/cli/backup/testdata/skewed with the quire binary of release dae24d8e:
#
#   tools/skewed-backup.sh BINARY
#
# That release copies a queue's state before its delayed jobs and dead letters. Under load, some jobs are therefore in
# two places. That depends on timing: the mutant restored-queue-keeps-duplicates must fail for both topics.
set -euo pipefail
quire=$(realpath "$1")
cd "$(dirname "$0")/.."
out=internal/cli/backup/testdata/skewed
dir=$(mktemp -d)
broker='' loader=''
trap 'kill $broker $loader 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
export QUIRE_ADDR=127.0.0.1:$((42000 + RANDOM % 900))
q() { "$quire" "$@" 2>/dev/null; }

load() {
	local n=0
	until [[ -e $dir/done ]]; do
		n=$((n + 10))
		seq $((n - 9)) $n | q produce reminders --delay 12s
		q queue claim reminders sender --wait 0s || true
		sleep 0.1
		q queue reject orders billing "$(q queue claim orders billing --json | grep -o '"receipt":"[^"]*"' | cut -d'"' -f4)"
	done
}

"$quire" serve --data "$dir/data" --listen "$QUIRE_ADDR" --node released --http off 2>"$dir/log" &
broker=$!
until grep -qs '^quire ready' "$dir/log"; do kill -0 "$broker" && sleep 0.1; done
{
	q topic create reminders
	q topic create orders
	seq 100 | q produce orders
	load &
	loader=$!
	sleep 1
	q backup create "$dir/backup" --rate 20KiB
	touch "$dir/done"
	wait "$loader"
} >/dev/null
rm -rf "$out"
mkdir -p "$out"
cp -r "$dir/backup/manifests" "$dir/backup/segments" "$out"
