# shellcheck shell=bash
# The stage runner and the steps that .ci/run and .ci/soak share.
#
# A script declares each stage with `stage`, defines the function stage_NAME, and ends with `main "$@"`. Every stage
# runs in its own process, under a time limit, with an empty temporary directory in $scratch.

script=.ci/$(basename "$0")
stage_names=()
declare -A stage_limits stage_descriptions

# All stages use the same flags so that they share compiled packages. -trimpath lets checkouts in temporary
# directories share them too, and -w makes linking faster. The lint stage runs vet, so go test does not have to.
go_flags="-trimpath -ldflags=-w -vet=off"

# stage NAME MINUTES DESCRIPTION declares a stage. The time limit only ends a stage that hangs, so it is several
# times the expected duration.
stage() {
	stage_names+=("$1")
	stage_limits[$1]=$2
	stage_descriptions[$1]=$3
}

fail() {
	echo "$*" >&2
	exit 1
}

# use_debian PACKAGE... installs each Debian package, unless it or a program of the same name is installed.
use_debian() {
	local name missing=()
	for name in "$@"; do
		command -v "$name" >/dev/null || [[ $(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null) == installed ]] ||
			missing+=("$name")
	done
	((${#missing[@]} > 0)) || return 0
	((EUID == 0)) || fail "install these Debian packages, or run as root: ${missing[*]}"
	apt-get update -qq
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# use_conda PACKAGE... installs packages from conda-forge, unless an earlier run has, and puts their programs on PATH.
use_conda() {
	local dir
	dir=${XDG_CACHE_HOME:-$HOME/.cache}/quire-ci/$(cksum <<<"$*" | cut -d' ' -f1)
	if [[ ! -e $dir/installed ]]; then
		command -v micromamba >/dev/null || fail "micromamba is missing; it installs $*"
		rm -rf "$dir"
		micromamba create -q -y -p "$dir" -c conda-forge "$@"
		touch "$dir/installed"
	fi
	PATH=$dir/bin:$PATH
}

use_python() { use_conda python=3.11 httpx pytest mypy ruff=0.16 hatchling python-build pip opentelemetry-sdk pydantic; }

# use_quire builds the program and exports its path as QUIRE.
use_quire() {
	export QUIRE=$scratch/quire
	go build -o "$QUIRE" ./cmd/quire
}

# use_redis_clients builds and installs the clients that clients/conformance/redis tests.
use_redis_clients() {
	export GO_REDIS=$scratch/go-redis
	go -C clients/conformance/redis/go test -c -o "$GO_REDIS" .
	npm --prefix clients/conformance/redis ci
}

install_prerequisites() {
	go version
	use_debian ca-certificates curl gcc jq libc6-dev npm python3 python3-redis redis-server shellcheck strace
	go mod download
}

# run_tests ARGUMENT... runs go test without its cache. It also fails if -run selects no test of a package, so that
# renaming a test cannot silently remove a check. The tests time out, with a stack trace, just before the stage does. Go counts
# that time for each package, so a stage with several slow packages passes a shorter -timeout.
run_tests() {
	go test -count=1 -timeout "$((stage_seconds - SECONDS - 60))s" "$@" 2>&1 | tee "$scratch/tests.log"
	! grep -q '^ok.*no tests to run' "$scratch/tests.log" || fail "no test matches: go test $*"
}

# run_race ARGUMENT... runs tests under the race detector. -cpu 1 avoids a crash of the detector when synctest timers
# fire on two processors at once (golang/go#78156). It still finds races, because it checks how accesses are ordered,
# not whether they overlap.
run_race() { CGO_ENABLED=1 run_tests -race -cpu 1 "$@"; }

# released_commits prints the released commits, newest first. Each has an archive of test data.
released_commits() { basename -s .tar.gz internal/testing/compat/testdata/released/*.tar.gz | xargs git rev-list --no-walk --abbrev-commit; }

# floor_commit is the release through which a rolling upgrade must pass; see feature.Floor.
floor_commit=8033b700

below_floor() { ! git merge-base --is-ancestor "$floor_commit" "$1"; }

# unpack_release COMMIT puts the files of a released commit in $scratch/COMMIT, unless the stage has done so already.
unpack_release() { [ -d "$scratch/$1" ] || git archive --prefix="$1/" "$1" | tar -x -C "$scratch"; }

# build_release COMMIT builds a released commit as $scratch/quire-COMMIT, unless the stage has done so already.
build_release() {
	[ ! -e "$scratch/quire-$1" ] || return 0
	unpack_release "$1"
	go -C "$scratch/$1" build -o "$scratch/quire-$1" ./cmd/quire
}

# upgrade_from COMMIT PATTERN runs the upgrade tests that match the pattern. A release below the floor passes through that.
upgrade_from() {
	local floor=""
	echo "upgrading from $1"
	build_release "$1"
	if below_floor "$1"; then
		build_release "$floor_commit"
		floor=$scratch/quire-$floor_commit
	fi
	QUIRE_RELEASED=$scratch/quire-$1 QUIRE_FLOOR=$floor run_tests -tags ci,upgrade -run "$2" ./internal/testing/e2e
}

# enter_stage NAME is the body of a stage's process.
enter_stage() {
	export GOFLAGS="${GOFLAGS:-} $go_flags"
	stage_seconds=$((stage_limits[$1] * 60))
	scratch=$(mktemp -d)
	trap 'rm -rf "$scratch"' EXIT
	local before
	before=$(git status --porcelain)
	"stage_$1"
	diff <(echo "$before") <(printf '%s\n' "$(git status --porcelain)") || fail "the stage changed the working tree"
}

# await_stage NAME runs a stage's process and returns its status. timeout gives it a process group, which the
# terminal's Ctrl-C does not reach, so the signal is forwarded. env undoes the shell's ignoring of SIGINT in
# background jobs, since some tests send it.
await_stage() {
	env --default-signal=INT,QUIT timeout --verbose --kill-after=10 "${stage_limits[$1]}m" bash "$script" --enter "$1" > >(tee "$logs/$1") 2>&1 &
	trap 'kill $! 2>/dev/null; exit 130' INT TERM
	wait $!
}

# repeat_failure NAME prints a stage's first failures and its last lines, since a CI server may keep only the end of the output.
repeat_failure() {
	echo "=== from the output of $1:"
	{
		grep -aE -m4 -A4 '^ *(--- FAIL|FAIL|not ok|panic:|fatal error:)' "$logs/$1" || true
		echo ...
		tail -10 "$logs/$1"
	} | cut -c1-200
}

# run_stages NAME... runs all the stages, even after a failure, and ends with a summary.
run_stages() {
	local name result wall user system summary=() failed=() TIMEFORMAT='%0R %0U %0S'
	logs=$(mktemp -d)
	trap 'rm -rf "$logs"' EXIT
	for name in "$@"; do
		echo "=== $name: ${stage_descriptions[$name]}"
		result=ok
		{ time await_stage "$name"; } 2>"$logs/timing" || result=FAILED failed+=("$name")
		read -r wall user system < <(tail -1 "$logs/timing")
		summary+=("$(printf '%-11s %-6s %5d s wall %5d s CPU' "$name" "$result" "$wall" $((user + system)))")
		echo "=== ${summary[-1]}"
	done
	for name in "${failed[@]}"; do repeat_failure "$name"; done
	echo "=== finished in $((SECONDS / 60)) min $((SECONDS % 60)) s"
	printf '    %s\n' "${summary[@]}"
	((${#failed[@]} == 0)) || fail "=== FAILED; repeat with: ${QUIRE_SEED:+QUIRE_SEED=$QUIRE_SEED }$script ${failed[*]}"
	echo "=== all ok"
}

main() {
	local name
	case ${1:-} in
	--enter) enter_stage "$2" ;;
	--list) for name in "${stage_names[@]}"; do printf '%-11s %s\n' "$name" "${stage_descriptions[$name]}"; done ;;
	-h | --help) sed -n '2,/^[^#]/s/^# \?//p' "$script" ;;
	'') run_stages "${stage_names[@]}" ;;
	*)
		for name in "$@"; do
			[[ -n ${stage_limits[$name]:-} ]] || fail "$script has no stage $name; see .ci/run --list and .ci/soak --list"
		done
		run_stages "$@"
		;;
	esac
}
