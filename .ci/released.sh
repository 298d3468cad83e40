# shellcheck shell=bash
# Runs the tests of released commits against today's program, and compares their failures with the known differences.
# .ci/soak sources this file after .ci/lib.sh.

known_differences=.ci/released-differences.txt
declare scratch # each stage sets it

# check_releases runs each suite of each release, or those whose "COMMIT SUITE" matches QUIRE_SUITES. It needs QUIRE, and
# today's script runner as $scratch/cli.test.
check_releases() {
	local commits commit suite ran=0 failed=()
	commits=$(released_commits)
	while read -r commit suite; do
		if ! grep -qx "$commit" <<<"$commits" || ! declare -F "suite_$suite" >/dev/null; then
			fail "$known_differences names an unknown release or suite: $commit $suite"
		fi
	done < <({ listed_tests '' && listed_tests '? '; } | cut -d' ' -f1,2)
	for commit in $commits; do
		for suite in scripts go typescript python; do
			[[ "$commit $suite" =~ ${QUIRE_SUITES:-.} ]] || continue
			unpack_release "$commit"
			[[ $suite == scripts || $suite == go || -d $scratch/$commit/clients/$suite ]] || continue
			ran=$((ran + 1))
			check_suite "$commit" "$suite" || failed+=("$commit $suite")
		done
	done
	((ran > 0)) || fail "QUIRE_SUITES matches no suite: $QUIRE_SUITES"
	((${#failed[@]} == 0)) || fail "repeat these with QUIRE_SUITES='$(IFS='|' && echo "${failed[*]}")'"
}

# listed_tests PREFIX prints "COMMIT SUITE TEST" for each test in the lines of the list that have this prefix.
listed_tests() {
	local commits suites tests commit suite
	sed -n "s/^$1\([^#?]\)/\1/p" "$known_differences" | while read -r commits suites tests; do
		for commit in ${commits//,/ }; do
			commit=$(git rev-parse --short "$commit")
			for suite in ${suites//,/ }; do
				split_tests "$suite" "$tests" | sed "s/^/$commit $suite /"
			done
		done
	done
}

# split_tests SUITE TESTS prints the tests that a line of the list names. For scripts, "a:1,2 b:3" is a:1, a:2 and b:3.
split_tests() {
	case $1 in
	scripts | go) xargs -n1 <<<"$2" | awk -F '[:,]' '{ for (i = 2; i <= NF; i++) print $1 ":" $i }' ;;
	*) echo "$2" ;;
	esac
}

# check_suite COMMIT SUITE fails unless exactly the listed tests of a suite fail.
check_suite() {
	local log=$scratch/suite.log failures=$scratch/failures actual=$scratch/actual known=$scratch/known
	: >"$log"
	if ! "suite_$2" "$1" "$log" | sort -u >"$failures"; then
		cat "$log"
		echo "$1 $2: the suite did not run to its end"
		return 1
	fi
	listed_tests '' | sed -n "s/^$1 $2 //p" | sort >"$known"
	listed_tests '? ' | sed -n "s/^$1 $2 //p" | sort | comm -13 - "$failures" >"$actual"
	if cmp -s "$known" "$actual"; then
		echo "$1 $2: ok, with $(wc -l <"$known") known failures"
		return
	fi
	cat "$log"
	comm -13 "$known" "$actual" | sed "s|^|fails, but is not in $known_differences: $1 $2 |"
	comm -23 "$known" "$actual" | sed "s|^|passes, or is listed twice, in $known_differences: $1 $2 |"
	return 1
}

# isolated COMMAND... runs a command with its own loopback interface, so that no test reaches a broker on a default port.
isolated() { unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "$@"; }

# Each function suite_NAME COMMIT LOG prints the names of the tests that failed. It fails if the suite did not finish.

# suite_scripts runs the command-line scripts. They continue after a line that fails, so each line counts as a test.
suite_scripts() {
	local name dir=$scratch/$1/internal/cli/testdata/script
	isolated "$scratch/cli.test" -test.v -test.run '^TestScripts$' -released-scripts "$dir" >"$2" 2>&1
	grep -qxE 'PASS|FAIL' "$2" && grep -q -- '--- PASS: TestScripts/' "$2" || return
	sed -nE 's|^ *FAIL: .*/([^/]+)\.txtar:([0-9]+): .*|\1:\2|p' "$2"
	# A script can also fail outside its lines.
	sed -nE 's|^ *--- FAIL: TestScripts/(\S+) .*|\1|p' "$2" | while read -r name; do
		grep -q "FAIL: .*/$name\.txtar:" "$2" || echo "$name"
	done
}

# suite_go runs the same scripts with the release's own command line, which is built on its Go client, and today's
# broker; only `demo`, `bench` and `cluster dev` start brokers of the release. The Go client's own tests would not do,
# because they run the broker of their release in their own process.
suite_go() { build_release "$1" >"$2" 2>&1 && RELEASED_CLIENT=$scratch/quire-$1 suite_scripts "$@"; }

suite_typescript() (
	cd "$scratch/$1/clients/typescript" && { npm ci && npm run build; } >"$2" 2>&1 || return
	isolated node --test --test-reporter=tap test/*.test.js >"$2" 2>&1
	grep -qE '^# pass [1-9]' "$2" && sed -nE 's/^ *not ok [0-9]+ - //p' "$2"
)

suite_python() (
	cd "$scratch/$1/clients/python" || return
	python -m pip install --no-index --no-deps --no-build-isolation --target site . >"$2" 2>&1 || return
	PYTHONPATH=$PWD/site isolated python -m pytest -q -rfE >"$2" 2>&1
	(($? <= 1)) && sed -nE 's/^(FAILED|ERROR) (tests\/\S+).*/\2/p' "$2"
)
