#!/usr/bin/env bash
# Writes a small data directory with a released build, for the test that later builds open it:
#
#   tools/released.sh COMMIT          writes testdata/released/COMMIT.tar.gz
#   tools/released.sh COMMIT formats  writes testdata/formats/COMMIT.tar.gz, for a format between releases
#
# The broker is killed while it has all that it was told, as after a crash.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(git rev-parse --short "$1")
out=testdata/${2:-released}
dir=$(mktemp -d)
broker=
finish() {
	[[ -z $broker ]] || kill -9 "$broker" 2>/dev/null || true
	git worktree remove --force "$dir/source" 2>/dev/null || true
	rm -rf "$dir"
}
trap finish EXIT
git worktree add -q --detach "$dir/source" "$commit"
go -C "$dir/source" build -o "$dir/quire" ./cmd/quire

export QUIRE_ADDR=127.0.0.1:$((42000 + RANDOM % 1000))
"$dir/quire" serve --data "$dir/data" --listen "$QUIRE_ADDR" --http off 2>"$dir/log" &
broker=$!
until grep -q '^quire ready' "$dir/log"; do kill -0 "$broker" && sleep 0.1; done
q() { "$dir/quire" "$@" 2>/dev/null; }
records() { # records FROM TO: numbers as values, each with one of five keys
	for n in $(seq "$1" "$2"); do echo "{\"key\":\"k$((n % 5))\",\"value\":\"$n\",\"headers\":{\"n\":\"$n\"}}"; done
}

{
	q topic create orders --segment-bytes 64KiB
	records 1 40 | q produce orders --format jsonl
	q topic split orders
	records 41 60 | q produce orders --format jsonl
	q topic merge orders
	records 61 80 | q produce orders --format jsonl
	q consume orders --group billing --max 30
	if [[ $(q cluster --help) == *vnodes* ]]; then q cluster vnodes grow --to 3; fi
	q topic create accounts --key-index
	q topic create sessions --type cache
	q cache put sessions ada here
	q cache put sessions bob here
	q cache put sessions eve here --ttl 1000h
	q cache delete sessions bob
	q topic create visits --type counter
	for n in 1 2 3; do q counter add visits /home "$n"; done
	q topic create mails
	for n in 1 2 3 4; do q produce mails --value "mail $n"; done
	q queue claim mails sender --json >"$dir/first"
	q queue ack mails sender "$(grep -o '"receipt":"[^"]*"' "$dir/first" | cut -d'"' -f4)"
	q queue claim mails sender --json >"$dir/second"
	q queue reject mails sender "$(grep -o '"receipt":"[^"]*"' "$dir/second" | cut -d'"' -f4)"
	until q queue dead list mails sender | grep -q .; do sleep 0.1; done
} >"$dir/answers"
# What its clients keep, a line each: the cursor behind ten orders and the version of an account.
{
	q consume orders --max 10 --json | grep -o '"cursor":"[^"]*"' | cut -d'"' -f4
	q produce accounts --key ada --value opened --if-absent --json | grep -o '"version":"[^"]*"' | cut -d'"' -f4
} >"$dir/kept"
kill -9 "$broker"
wait "$broker" 2>/dev/null || true
mkdir -p "$out"
tar -C "$dir" -S --owner 0 --group 0 -cf - data kept | gzip -9n >"$out/$commit.tar.gz"
ls -l "$out/$commit.tar.gz"
