# shellcheck shell=bash
# Follows docs/start/first-worker.md in each language, with the page's own files and the clients' packages.
# .ci/soak sources this file after .ci/lib.sh.

declare scratch # each stage sets it

# check_tutorial LANGUAGE... needs QUIRE, and Python's tools on PATH.
check_tutorial() {
	local language root=$PWD
	for language in "$@"; do
		echo "the tutorial in $language"
		follow_tutorial "$language"
	done
}

# follow_tutorial LANGUAGE calls prepare_LANGUAGE, which installs the client, runs the page's test and sets worker.
follow_tutorial() (
	local worker=() pids=() listen http id
	mkdir "$scratch/$1" && cd "$scratch/$1" || exit
	trap 'kill "${pids[@]}" 2>/dev/null || true' EXIT
	extract_files quire.topics.yaml
	"prepare_$1"

	"$QUIRE" serve --data data --listen 127.0.0.1:0 --http 127.0.0.1:0 >serve.log 2>&1 &
	pids+=($!)
	await_output '^quire ready' cat serve.log
	read -r _ _ listen http < <(grep '^quire ready' serve.log)
	export QUIRE_ADDR=${listen#listen=} QUIRE_URL=http://${http#http=}
	"$QUIRE" apply quire.topics.yaml

	"${worker[@]}" >worker.log 2>&1 &
	pids+=($!)
	await_output '^paid$' "$QUIRE" cache get status o1
	id=$("$QUIRE" produce orders --value '{"id":"o2","cents":99900}' --ids)
	"$QUIRE" produce orders --value '{"id":"o3","cents":"many"}'
	await_output '^failed$' "$QUIRE" cache get status o2
	await_output 'card declined' "$QUIRE" queue job show orders billing "$id"
	await_output 'invalid payload: field "cents"' "$QUIRE" queue dead reasons orders billing
	await_output 'card declined' "$QUIRE" queue dead reasons orders billing
	await_output '^1200$' "$QUIRE" counter get revenue total
	await_output 'card declined' cat worker.log
	[[ $("$QUIRE" queue dead redrive orders billing --reason 'card declined') == 1 ]]
	kill "${pids[1]}"
	wait "${pids[1]}" || fail "the worker did not stop cleanly: $(<worker.log)"
)

prepare_go() {
	extract_files main.go main_test.go
	go mod init billing
	go mod edit -replace "github.com/quirelog/quire=$root"
	go mod tidy
	go test
	go build -o billing
	worker=(./billing)
}

prepare_typescript() {
	extract_files billing.ts main.ts billing.test.ts
	(cd "$root/clients/typescript" && npm ci && npm run build && npm pack --pack-destination "$OLDPWD")
	npm init -y >/dev/null
	npm pkg set type=module
	npm install ./quirelog-client-*.tgz zod tsx typescript@5 @types/node@20
	npx tsc --strict --noEmit --skipLibCheck --module nodenext --target es2022 ./*.ts
	node --import tsx --test billing.test.ts
	worker=(node --import tsx main.ts)
}

prepare_python() {
	extract_files billing.py test_billing.py
	python -m build --no-isolation --wheel --outdir . "$root/clients/python" >/dev/null
	python -m pip install --quiet --no-index --no-deps --root-user-action ignore --target site ./quire*.whl
	export PYTHONPATH=$PWD/site
	mypy --strict billing.py
	python -m pytest -q test_billing.py
	worker=(python billing.py)
}

# extract_files NAME... writes the code block that follows each name in the tutorial to a file of that name.
extract_files() {
	local name
	for name in "$@"; do
		awk -v title="\`$name\`:" '$0 == title { found = 1 } found && /^```/ { if (open++) exit; next } open' \
			"$root/docs/start/first-worker.md" >"$name"
		[[ -s $name ]] || fail "the tutorial has no file $name"
	done
}

# await_output PATTERN COMMAND... repeats a command until its output matches, for at most two minutes.
await_output() {
	local output until=$((SECONDS + 120))
	until output=$("${@:2}" 2>&1) && grep -qE "$1" <<<"$output"; do
		((SECONDS < until)) || fail "${*:2} does not print $1: $output"
		sleep 0.2
	done
}
