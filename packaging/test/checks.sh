# shellcheck shell=bash
# Assertions for test-release.sh and its parts.

step() { echo "--- $* (at $SECONDS s)"; }

fail() {
	echo "FAIL: $*" >&2
	exit 1
}

# equal WHAT GOT WANT
equal() { [[ $2 == "$3" ]] || fail "$1: got '$2', want '$3'"; }

# prints PATTERN COMMAND... checks that the command succeeds, and that a line of its output matches.
prints() {
	local output
	output=$("${@:2}" 2>&1) || fail "${*:2}: $output"
	grep -qE -- "$1" <<<"$output" || fail "${*:2}: no line matches $1: $output"
}

# fails_with PATTERN COMMAND... checks that the command fails, and that a line of its output matches.
fails_with() {
	local output
	! output=$("${@:2}" 2>&1) || fail "${*:2}: succeeded: $output"
	grep -qE -- "$1" <<<"$output" || fail "${*:2}: no line matches $1: $output"
}

# eventually COMMAND... repeats the command until it succeeds, for up to two minutes.
eventually() {
	local output deadline=$((SECONDS + 120))
	until output=$("$@" 2>&1); do
		((SECONDS < deadline)) || fail "$*: $output"
		sleep 0.2
	done
}
