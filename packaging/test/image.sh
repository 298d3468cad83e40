#!/usr/bin/env bash
# Runs the image with runc: with its own defaults, and as each compose file describes. A container gets the command,
# environment, secrets, volume and host name of its service, a read-only root and no capabilities. test-release.sh runs
# this script in namespaces, so the containers' network is connected to nothing else.
#
#   image.sh WORKDIR IMAGE_TAR VERSION
set -euo pipefail
# shellcheck source=packaging/test/checks.sh
. packaging/test/checks.sh
(($$ == 1)) || fail "run packaging/test-release.sh instead"
work=$1 archive=$2 version=$3
mkdir -p "$work/layout"
runc() { command runc --root "$work/runc" "$@"; }

# Container names include a random part, because runc derives the names of cgroups from them.
prefix=quire-test-$SRANDOM
finish() {
	local result=$? id
	for id in $(runc list --quiet); do runc delete --force "$id"; done
	((result == 0)) || tail -n 20 "$work"/*/log >&2
}

# skopeo reads the file as `docker load` does, and umoci as an OCI layout.
skopeo --insecure-policy copy --quiet "docker-archive:$archive:quire:$version" "dir:$work/loaded"
config=$(skopeo inspect --config --raw "docker-archive:$archive")
setting() { jq -cr ".config | $1" <<<"$config"; }
equal "version label" "$(setting '.Labels["org.opencontainers.image.version"]')" "$version"
equal "user" "$(setting .User)" 65532:65532
for line in "USER $(setting .User)" "ENV $(setting '.Env | join(" ")')" "WORKDIR $(setting .WorkingDir)" \
	"VOLUME $(setting '.Volumes | keys[]')" "EXPOSE $(setting '.ExposedPorts | keys | join(" ")')" \
	"ENTRYPOINT $(setting .Entrypoint)" "CMD $(setting .Cmd)" "CMD $(setting '.Healthcheck.Test[1:]')"; do
	grep -qF -- "$line" Dockerfile || fail "the Dockerfile lacks the image's $line"
done
tar -C "$work/layout" -xf "$archive"
umoci unpack --image "$work/layout:$version" "$work/bundle"
rootfs=$work/bundle/rootfs
quire=$rootfs/usr/bin/quire
prints 'BEGIN CERTIFICATE' head -n 1 "$rootfs/etc/ssl/certs/ca-certificates.crt"
mapfile -t probe < <(setting '.Healthcheck.Test[1:][]')

cp -r packaging/compose "$work/compose"
rm -rf "$work/compose/secrets"
ip link set lo up
ip link add name containers type bridge
ip address add 192.0.2.254/24 dev containers
ip link set containers up
echo '127.0.0.1 localhost' >"$work/hosts"
trap finish EXIT

# create NAME NUMBER PROJECT prepares a container at 192.0.2.NUMBER for the service NAME of a compose project (JSON).
create() {
	local dir=$work/$1
	mkdir "$dir"
	cp -a "$rootfs/data" "$dir/data" # an engine initializes a new volume from the image
	touch "$dir/net"
	unshare --net="$dir/net" ip link set lo up
	ip link add name "veth$2" type veth peer name eth0 netns "$dir/net"
	ip link set "veth$2" master containers up
	nsenter --net="$dir/net" sh -ec "ip address add 192.0.2.$2/24 dev eth0; ip link set eth0 up"
	echo "192.0.2.$2 $1" >>"$work/hosts"
	jq --arg name "$1" --arg dir "$dir" --arg work "$work" --argjson project "$3" --argjson image "$config" '
		def bind($source; $target; $mode): {type: "bind", source: $source, destination: $target, options: ["bind", $mode]};
		$project.services[$name] as $service
		| .root = {path: ($work + "/bundle/rootfs"), readonly: true}
		| .process.terminal = false
		| .process.capabilities = {}
		| .process.args = $image.config.Entrypoint + ($service.command // $image.config.Cmd)
		| .process.env += ($service.environment // {} | to_entries | map(.key + "=" + .value))
		| .linux.namespaces |= map(if .type == "network" then .path = $dir + "/net" else . end)
		| .mounts |= map(select(.destination != "/data"))
			+ [bind($work + "/hosts"; "/etc/hosts"; "ro")]
			+ [$service.volumes[] | bind($dir + "/data"; .target; "rw")]
			+ [$service.secrets[]? | bind($project.secrets[.source].file; "/run/secrets/" + .source; "ro")]
	' "$work/bundle/config.json" >"$dir/config.json"
}

start() { runc run --detach --bundle "$work/$1" "$prefix-$1" </dev/null >>"$work/$1/log" 2>&1; }
inside() { runc exec "$prefix-$1" "${@:2}"; }
await_health() { eventually inside "$1" "${probe[@]}"; }
kill_container() { runc delete --force "$prefix-$1"; } # sends SIGKILL and waits

# survives_kill NAME writes to a single broker as its first administrator, kills it and reads.
survives_kill() {
	local pid admin=(inside "$1" quire --addr @/data/admin-url)
	start "$1"
	await_health "$1"
	pid=$(runc state "$prefix-$1" | jq .pid)
	prints '^Uid:\s+65532\s' cat "/proc/$pid/status"
	prints '^\S+ / \S+ ro,' cat "/proc/$pid/mounts"
	fails_with 'TLS' inside "$1" quire topic list
	"${admin[@]}" topic create orders
	"${admin[@]}" produce orders --value kept
	kill_container "$1"
	start "$1"
	await_health "$1"
	equal "records after SIGKILL" "$("${admin[@]}" consume orders 2>/dev/null)" kept
	kill_container "$1"
}

create plain 10 '{"services": {"plain": {"volumes": [{"target": "/data"}]}}}'
survives_kill plain

create quire 11 "$(docker-compose -f "$work/compose/one-node.yaml" -f "$work/compose/one-node-kafka.yaml" config --format json)"
survives_kill quire

(cd "$work/compose" && "$quire" config secrets secrets && chmod 700 secrets && chmod 644 secrets/*) >/dev/null
project=$(docker-compose -f "$work/compose/three-nodes.yaml" -f "$work/compose/three-nodes-kafka.yaml" config --format json)
for n in 1 2 3; do create "quire-$n" "$n" "$project"; done
for n in 3 2 1; do start "quire-$n"; done
for n in 1 2 3; do await_health "quire-$n"; done
# Like a client on the engine's host, this one reaches each node's port but cannot resolve the nodes' names.
secrets=$work/compose/secrets
export QUIRE_ADDR
QUIRE_ADDR="quire://$(<"$secrets/admin-token")@192.0.2.1:4600,192.0.2.2:4600,192.0.2.3:4600?pin=$(<"$secrets/pin")"
eventually prints '3 of 3 voters are alive' "$quire" cluster status
"$quire" topic create orders
"$quire" produce orders --key a --value before
kill_container quire-1
"$quire" produce orders --key a --value during
start quire-1
await_health quire-1
equal "records of the cluster" "$("$quire" consume orders 2>/dev/null)" $'before\nduring'
