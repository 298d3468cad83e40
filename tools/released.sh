#!/usr/bin/env bash
# Writes a small data directory with a released build, to test that later builds can open it:
#
#   tools/released.sh COMMIT          adds a release to internal/testing/compat/testdata
#   tools/released.sh COMMIT formats  adds a format between releases
#
# A release with a Redis server also gets Redis data, Durable Streams, tenants, identities and idempotent writes, and
# writes a backup to internal/cli/backup/testdata/released/COMMIT. No token is kept. A build that can use a bucket gets
# a tiered topic, and the bucket is saved beside the data with its recovery manifests and a backup. A build with
# transactions gets some, and delayed jobs. A build with a Kafka port gets the data of all servers, Kafka records and groups,
# two imports, waiting retries and dead letters. A build with Kafka's transactions gets three, of which one stays open, and a KIP-848
# group, a topic with LogAppendTime, a compacted partition and an added one.
#
# QUIRE_RELEASED may name a binary of the commit, which is then not built.
#
# The broker is killed after it has acknowledged every write, so the directory needs crash recovery.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(git rev-parse --short "$1")
out=internal/testing/compat/testdata/${2:-released}
dir=$(mktemp -d)
broker='' store=''
finish() {
	[[ -z $store ]] || kill "$store" 2>/dev/null || true
	[[ -z $broker ]] || kill -9 "$broker" 2>/dev/null || true
	rm -rf "$dir"
}
trap finish EXIT
if [[ -n ${QUIRE_RELEASED:-} ]]; then
	cp "$QUIRE_RELEASED" "$dir/quire"
else
	mkdir "$dir/source"
	git archive "$commit" | tar -x -C "$dir/source"
	go -C "$dir/source" build -o "$dir/quire" ./cmd/quire
fi

port=$((42000 + RANDOM % 300 * 4))
kafka=''
export QUIRE_ADDR=127.0.0.1:$port
servers=(--http off)
files=(data kept)
options=$("$dir/quire" serve --help)
if [[ $out == */released && $options == *--redis* || $options == *--kafka* ]]; then
	servers=(--http "127.0.0.1:$((port + 1))" --redis "127.0.0.1:$((port + 2))")
	files+=(servers)
	if [[ $options == *--kafka* ]]; then
		go build -o "$dir/kafkawriter" ./internal/testing/compat/kafkawriter
		kafka=127.0.0.1:$((port + 3))
		servers+=(--kafka "$kafka")
	fi
fi
if [[ $options == *--bucket* ]]; then
	go build -o "$dir/s3" ./internal/testing/faults3/cmd
	"$dir/s3" >"$dir/endpoint" &
	store=$!
	until [[ -s $dir/endpoint ]]; do kill -0 "$store" && sleep 0.1; done
	unset "${!AWS_@}"
	AWS_ENDPOINT_URL=$(<"$dir/endpoint")
	export AWS_ENDPOINT_URL AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret
	servers+=(--bucket s3://test/fixture)
	export QUIRE_BUCKET_RECOVERY_INTERVAL=5s
fi
"$dir/quire" serve --data "$dir/data" --listen "$QUIRE_ADDR" --node released "${servers[@]}" 2>"$dir/log" &
broker=$!
until grep -q '^quire ready' "$dir/log"; do kill -0 "$broker" && sleep 0.1; done
q() { "$dir/quire" "$@" 2>/dev/null; }
records() { # records FROM TO: numbers as values, each with one of five keys
	for n in $(seq "$1" "$2"); do echo "{\"key\":\"k$((n % 5))\",\"value\":\"$n\",\"headers\":{\"n\":\"$n\"}}"; done
}
http() { curl -sSf --noproxy '*' "${@:2}" "http://127.0.0.1:$((port + 1))/v1/$1"; }
redis() { # sends the commands on stdin, and fails if a reply is an error
	local connection
	exec {connection}<>"/dev/tcp/127.0.0.1/$((port + 2))"
	{ cat && echo QUIT; } | sed 's/$/\r/' >&"$connection"
	! grep '^-' <&"$connection" >&2
}

objects() { curl -sSf --noproxy '*' "$AWS_ENDPOINT_URL/test" | grep -o '<Key>[^<]*' | cut -c6-; }
newest_manifest() { objects | sed -n '\|/recovery/|p' | sort | tail -1; }
ship() { printf '{"append":"shipments","key":"k","value":"%s"}\n{"add":"revenue","key":"total","delta":10}\n' "$1"; }

# write_transactions commits one of two jobs and a transaction with a message ID, and schedules delayed jobs.
write_transactions() {
	local n receipt delay
	q topic create parcels
	q topic create shipments
	q topic set shipments duplicate-window=1h
	q topic create revenue --type counter
	for n in 1 2; do q produce parcels --value "parcel $n"; done
	receipt=$(q queue claim parcels shipping --json | grep -o '"receipt":"[^"]*"' | cut -d'"' -f4)
	ship 'parcel 1' | q queue commit parcels shipping "$receipt"
	ship gift | q commit gift-1
	q topic create reminders
	for delay in 50s 2h 1000h; do q produce reminders --value $delay --delay $delay; done
	q queue claim reminders sender --wait 3s
}

# write_readings leaves a redriven job and an unread one in a queue on a cache, and a deleted key in a log.
write_readings() {
	local receipt
	{
		q topic create pages --type cache --when-full evict --compact-after 1h
		q cache put pages home first
		q cache put pages home second
		receipt=$(q queue claim pages indexer --json | grep -o '"receipt":"[^"]*"' | cut -d'"' -f4)
		q queue reject pages indexer "$receipt"
		until q queue dead list pages indexer | grep -q .; do sleep 0.1; done
		q queue dead redrive pages indexer --all
		q cache put accounts bob opened
		q cache delete accounts bob
	} >>"$dir/answers"
	touch "$dir/readings"
	files=(readings "${files[@]}")
}

# write_partitions adds a partition to one topic, and waits until compaction has replaced a segment of another.
write_partitions() {
	local value
	q topic create grown --partitions 1 --partitioner murmur2
	for value in a1 d1; do q produce grown --key ${value:0:1} --value $value; done
	q topic set grown partitions=2 --yes
	for value in a2 d2; do q produce grown --key ${value:0:1} --value $value; done
	q topic create compacted --partitions 1
	for value in a1 b1 a2 a3; do q produce compacted --key ${value:0:1} --value $value; done
	q topic set compacted compact=true compact-within=1s --yes
	until [[ $(q consume compacted) == $'b1\na3' ]]; do kill -0 "$broker" && sleep 0.5; done
}

# write_kafka fills a partitioned topic through the Kafka port, and imports it twice. The broker is its own source, so that a test
# can resume the imports: their checkpoints name the source's cluster and topic ID.
write_kafka() {
	local level10=false
	q topic create clicks --partitions 3
	if [[ $(q --help) == *kafka-txn* ]]; then
		level10=true
		q topic create ledger --partitions 2
		q topic create stamped --partitions 1 --kafka-configs message.timestamp.type=LogAppendTime
		write_partitions
	fi
	"$dir/kafkawriter" -level10=$level10 "$kafka" >"$dir/kafka"
	q import kafka --from "$kafka" --topic clicks --into clicks-copy
	q import kafka --from "$kafka" --topic clicks --into clicks-elastic --elastic
	files=(kafka "${files[@]}")
	[[ $(q topic create --help) == *--partitioner* ]] || return 0
	q topic create routed --partitions 2 --segment-bytes 64KiB --partitioner murmur2 --kafka-configs flush.ms=5
	for n in 1 2 3 4; do q produce routed --key k --value "$n $(printf '%040000d' 0)"; done
	sleep 3 # no command shows when the sealed segment has its time summary
}

# write_retries leaves three retries that wait on disk, and two dead letters.
write_retries() {
	local value receipt
	q topic create invoices
	for value in 50s 2h 5h torn blank; do
		q produce invoices --value $value
		receipt=$(q queue claim invoices printer --json | grep -o '"receipt":"[^"]*"' | cut -d'"' -f4)
		if [[ $value == [0-9]* ]]; then
			q queue nack invoices printer "$receipt" --delay $value
		else
			q queue reject invoices printer "$receipt" --reason "is $value"
		fi
	done
	until q queue dead list invoices printer | grep -q blank; do sleep 0.1; done
	sleep 3 # no command shows when the retries have moved from the queue's state to a run
}

# write_servers writes through HTTP and Redis. It prints the time, the cluster's pin and an offset in the stream chat.
write_servers() {
	local text=(-H 'Content-Type: text/plain') offset url
	{
		redis <<-'END'
			SET plain value
			SET expiring value EX 3600
			SET deleted value
			DEL deleted
			INCRBY number 41
			XADD events 1-1 n one
			XADD events 2-1 n two
			XADD events 3-1 n three
			XADD events 4-1 n four
			XGROUP CREATE events workers 0
			XREADGROUP GROUP workers ada COUNT 2 STREAMS events >
			XACK events workers 1-1
			XDEL events 4-1
		END
		http stream/chat -X PUT "${text[@]}"
		offset=$(http stream/chat "${text[@]}" -d one, -D - | tr -d '\r' | sed -n 's/^stream-next-offset: //Ip')
		http stream/chat "${text[@]}" -d two, -H 'Producer-Id: writer' -H 'Producer-Epoch: 0' -H 'Producer-Seq: 0'
		http stream/branch -X PUT -H 'Stream-Forked-From: /v1/stream/chat' -H "Stream-Fork-Offset: $offset" "${text[@]}"
		http stream/branch "${text[@]}" -d other -H 'Stream-Closed: true'

		q tenant create acme storage=1GiB topics=5
		q topic create acme/default/orders
		q produce acme/default/orders --value 'for acme'
		q access role backup --allow read:orders
		q access create archiver --role backup --external
		url=$(q access create acme/shop --tenant acme --allow 'read,write:orders')
		q access quota acme/shop write-records=1000

		q topic create payments
		q topic set payments duplicate-window=1h
		q produce payments --key ada --value native --message-id native-1
		http topics/payments/records -d single -H 'Idempotency-Key: single-1'
		http topics/payments/records -d numbered -H 'Producer-Id: till' -H 'Producer-Seq: 0'
		printf '{"key":"ada","value":"line %s"}\n' 1 2 |
			http topics/payments/records --data-binary @- -H 'Content-Type: application/x-ndjson' -H 'Idempotency-Key: upload-1'
		q topic create balances --type counter
		http 'topics/balances/keys/ada/add?delta=5' -X POST -H 'Idempotency-Key: add-1'
		q topic create profiles --type cache
		http topics/profiles/keys/ada -X PUT -d first -H 'Idempotency-Key: put-1'
		http topics/profiles/keys/ada -X DELETE -H 'Idempotency-Key: delete-1'
		http topics/profiles/keys/ada -X PUT -d second

		q backup create "$dir/backup"
	} >>"$dir/answers"
	printf '%s\n' "$(date +%s)" "${url##*pin=}" "$offset"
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
# Save the tokens that clients would hold, one per line: the cursor after ten orders and the version of an account.
{
	q consume orders --max 10 --json | grep -o '"cursor":"[^"]*"' | cut -d'"' -f4
	q produce accounts --key ada --value opened --if-absent --json | grep -o '"version":"[^"]*"' | cut -d'"' -f4
} >"$dir/kept"
if [[ $(q topic --help) == *trim* ]]; then
	# Save a cursor that is behind the trim, which ends inside a segment.
	q topic create events >>"$dir/answers"
	q consume events --json | grep -o '"cursor":"[^"]*"' | cut -d'"' -f4 >"$dir/trimmed"
	files=(trimmed "${files[@]}")
	{
		records 1 3 | q produce events --format jsonl
		before=$(q consume events --json | grep -o '"cursor":"[^"]*"' | cut -d'"' -f4)
		records 4 5 | q produce events --format jsonl
		q topic trim events --before "$before"
		q queue claim events archiver
		q queue purge events archiver
		q queue pause events archiver
		records 6 6 | q produce events --format jsonl
	} >>"$dir/answers"
fi
if [[ -n $store ]]; then
	# Release the first segments of a topic, and leave a retired object from a deleted one.
	for topic in history deleted; do
		q topic create $topic --segment-bytes 64KiB --local-bytes 1
		for n in $(seq 1 6); do q produce $topic --key k --value "$n $(printf '%040000d' 0)"; done
		until q topic describe $topic --json | grep -q '"released":true.*"backlog_bytes":0\|"backlog_bytes":0.*"released":true'; do sleep 0.1; done
	done >>"$dir/answers"
	q topic delete deleted >>"$dir/answers"
	files=(bucket "${files[@]}")
fi
if [[ $(q queue --help) == *commit* ]]; then write_transactions >>"$dir/answers"; fi
if [[ $(q topic create --help) == *--when-full* ]]; then write_readings; fi
if [[ -n $kafka ]]; then
	write_kafka >>"$dir/answers"
	write_retries >>"$dir/answers"
fi
if [[ ${files[*]} == *servers ]]; then
	write_servers >"$dir/servers"
fi
if [[ $out == */released && -d $dir/backup ]]; then
	backup=internal/cli/backup/testdata/released/$commit
	rm -rf "$backup"
	mkdir -p "$backup"
	cp -r "$dir/backup/manifests" "$dir/backup/segments" "$backup"
fi
if [[ -n $store && $(q serve --help) == *--bucket-recovery-interval* ]]; then
	q backup create s3://test/fixture >>"$dir/answers"
	for _ in 1 2; do # the first manifest may have been started before the last write
		seen=$(newest_manifest)
		q counter add visits /other 1 >>"$dir/answers" # an idle broker rarely writes a manifest
		while [[ $(newest_manifest) == "$seen" ]]; do kill -0 "$broker" && sleep 0.5; done
	done
fi
kill -9 "$broker"
wait "$broker" 2>/dev/null || true
if [[ -n $store ]]; then
	for key in $(objects); do
		curl -sSf --noproxy '*' --create-dirs -o "$dir/bucket/${key#fixture/}" "$AWS_ENDPOINT_URL/test/$key"
	done
fi
mkdir -p "$out"
tar -C "$dir" -S --owner 0 --group 0 -cf - "${files[@]}" | gzip -9n >"$out/$commit.tar.gz"
ls -l "$out/$commit.tar.gz"
