#!/usr/bin/env bash
# Compares the public Go packages with those of every released commit, and fails on incompatible changes.
#
#   tools/apidiff.sh
#
# Each released commit has an archive of test data. A package is public if it is importable and not internal.
set -euo pipefail
cd "$(dirname "$0")/.."

# Accepted incompatibilities, as "COMMIT PACKAGE: MESSAGE". Each needs a reason.
allowed=(
	# 1d9a511 let programs compare two SegmentInfo values. 7867cce added the field Nodes []string, which forbids that.
	# No type satisfies both releases, because a struct with a slice field is never comparable. Nodes stays: the newer
	# release documents it, and a program that compared the values can compare their fields.
	"1d9a511 client: SegmentInfo: old is comparable, new is not"
)

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
go -C tools build -o "$dir/apidiff" golang.org/x/exp/cmd/apidiff
module=$(go list -m)

for archive in internal/testing/compat/testdata/released/*.tar.gz; do
	commit=$(basename "$archive" .tar.gz)
	mkdir "$dir/$commit"
	git archive "$commit" | tar -x -C "$dir/$commit"
	packages=$(go -C "$dir/$commit" list -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' ./... | grep -v /internal)
	for package in $packages; do
		name=${package#"$module"/}
		(cd "$dir/$commit" && "$dir/apidiff" -w "$dir/old" "$package")
		"$dir/apidiff" -incompatible "$dir/old" "$package" | sed "s|^- |$commit $name: |"
		echo "compared $name with $commit" >&2
	done
done >"$dir/found"

printf '%s\n' "${allowed[@]}" >"$dir/allowed"
result=0
if grep -vxFf "$dir/allowed" "$dir/found"; then
	echo "these changes break programs that use a released API: keep the old name or type beside the new one" >&2
	result=1
fi
if grep -vxFf "$dir/found" "$dir/allowed"; then
	echo "these exceptions no longer apply: remove them from tools/apidiff.sh" >&2
	result=1
fi
exit $result
