#!/usr/bin/env bash
# Measures the share of a broker's CPU time that each single-threaded stage takes; see docs/internals/scaling.md.
#
#   tools/serial-fraction.sh [WORKLOAD...]
#
# Each workload runs on brokers of its own. The environment may set:
#
#   QUIRE     the program to measure, by default built from this tree
#   PPROF     the pprof program, by default that of the Go toolchain
#   PORT      the first loopback port to use, by default 14600
#   CORES     the number of cores that the brokers assume (GOMAXPROCS), by default 16
#   DURATION  the length of each profile in seconds, by default 5
#   PROFILES  a directory in which to keep the CPU and mutex profiles
set -euo pipefail

# Each line has a name, the number of nodes, the benchmark's progress message at which to start, and its arguments.
workloads='
batched         1 writing$  produce
batched-ranges  1 writing$  produce --ranges 8 --connections 4
single          1 writing$  produce --unbatched --in-flight 64 --connections 64
put             1 writing$  cache
get             1 reading   cache
queue           1 claiming  queue
queue-64        1 claiming  queue --workers 64 --connections 64 --records 1000000
fanout          1 writing,  fanout --ranges 8
cluster-batched 3 writing$  produce --ranges 8 --connections 4
cluster-single  3 writing$  produce --unbatched --in-flight 64 --connections 64'

root=$(cd "$(dirname "$0")/.." && pwd) work=$(mktemp -d)
port=${PORT:-14600} duration=${DURATION:-5} profiles=${PROFILES:-$work} quire=${QUIRE:-$work/quire}
pprof=${PPROF:-$(go tool -n pprof)}
running=()

# stop kills the brokers and the benchmark, which would otherwise wait for them to delete its topic.
stop() {
	if ((${#running[@]})); then
		kill -KILL "${running[@]}" 2>/dev/null || true
		wait "${running[@]}" 2>/dev/null || true
	fi
	running=()
	rm -rf "$work/data"
}
trap 'stop; rm -rf "$work"' EXIT

# await FILE PATTERN waits until the process that was started last has logged a line.
await() {
	until grep -qs "$2" "$1"; do
		kill -0 "${running[-1]}" 2>/dev/null || { cat "$1" >&2 && exit 1; }
		sleep 0.1
	done
}

# start NODES starts brokers, and sets ports to their HTTP ports.
start() {
	local i peers='' cluster=()
	ports=()
	mkdir "$work/data"
	for ((i = 0; i < $1; i++)); do peers+=${peers:+,}127.0.0.1:$((port + 3 * i + 2)); done
	(umask 077 && od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$work/data/secret")
	for ((i = 0; i < $1; i++)); do
		ports+=($((port + 3 * i + 1)))
		if (($1 > 1)); then cluster=(--peer "127.0.0.1:$((port + 3 * i + 2))" --join "$peers" --secret-file "$work/data/secret"); fi
		GOMAXPROCS=${CORES:-16} "$quire" serve --node "n$i" --data "$work/data/$i" --listen "127.0.0.1:$((port + 3 * i))" \
			--http "127.0.0.1:${ports[i]}" "${cluster[@]}" 2>"$work/data/$i.log" &
		running+=($!)
	done
	for ((i = 0; i < $1; i++)); do await "$work/data/$i.log" 'quire ready'; done
}

# report NAME PROFILE prints a row.
report() {
	"$pprof" -traces -unit=ms "$2" 2>/dev/null | awk -v name="$1" -f "$root/tools/serial-fraction.awk"
}

measure() {
	local name=$1 nodes=$2 message=$3 i fetches=()
	shift 3
	start "$nodes"
	"$quire" bench "$@" --addr "127.0.0.1:$port" --duration "$((duration + 2))s" --floor-time 10ms >"$work/data/bench.log" 2>&1 &
	running+=($!)
	await "$work/data/bench.log" "quire bench: $message"
	sleep 1
	for i in "${!ports[@]}"; do
		curl -fsS -o "$profiles/$name-$i.cpu" "http://127.0.0.1:${ports[i]}/debug/pprof/profile?seconds=$duration" &
		fetches+=($!)
		curl -fsS -o "$profiles/$name-$i.mutex" "http://127.0.0.1:${ports[i]}/debug/pprof/mutex?seconds=$duration" &
		fetches+=($!)
	done
	for i in "${fetches[@]}"; do wait "$i"; done
	stop
	for i in "${!ports[@]}"; do report "$name/n$i" "$profiles/$name-$i.cpu"; done
}

selected=$(if (($#)); then for name; do
	grep "^$name " <<<"$workloads" || { echo "unknown workload $name; choose from:$workloads" >&2 && exit 2; }
done; else echo "${workloads#?}"; fi)
mkdir -p "$profiles"
[[ -n ${QUIRE:-} ]] || go -C "$root" build -o "$quire" ./cmd/quire
printf '%-20s %7s' workload CPU
printf ' %13s' commit locks busiest-loop peer-reader control-plane large-write
printf ' %7s\n' cores
while read -r -a row; do measure "${row[@]}" </dev/null; done <<<"$selected"
