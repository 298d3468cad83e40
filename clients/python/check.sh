#!/usr/bin/env bash
# Lints and type-checks the client, builds its wheel, and runs the tests and fault scenarios against the installed wheel.
# QUIRE names the broker binary. README.md lists the Python packages that must be installed.
# With --no-scenarios it omits the fault scenarios.
set -euo pipefail
cd "$(dirname "$0")"
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

ruff format --config pyproject.toml --check . ../conformance/kafka
ruff check --config pyproject.toml . ../conformance/kafka
mypy src examples
python -m build --no-isolation --wheel --outdir "$out" >/dev/null
python -m pip install --quiet --no-index --no-deps --root-user-action ignore --target "$out/site" "$out"/*.whl

export PYTHONPATH=$out/site
python -m pytest -q
[[ ${1:-} != --no-scenarios ]] || exit 0
node ../scenarios/run.js -- python tests/driver.py asyncio &
asyncio=$!
result=0
node ../scenarios/run.js -- python tests/driver.py blocking || result=$?
wait $asyncio || result=$?
exit $result
