#!/usr/bin/env bash
# Builds a release twice, compares the results, and then uses the packages and the image as an operator would.
#
#   packaging/test-release.sh
#
# It builds only this machine's platform, unless RELEASE_TARGETS names more. It needs root, for the namespaces that
# keep installed packages and listening brokers away from the machine.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=packaging/test/checks.sh
. packaging/test/checks.sh

((EUID == 0)) || fail "this test needs root"
for tool in docker-compose dpkg ip jq man nsenter rpm runc setpriv skopeo systemd-analyze umoci unshare unzip; do
	command -v "$tool" >/dev/null || fail "$tool is missing"
done
arch=$(go env GOHOSTARCH)
export RELEASE_TARGETS=${RELEASE_TARGETS:-linux/$arch}
unset RELEASE_VERSION "${!QUIRE_@}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# isolated SCRIPT ARG... runs a script with private mounts, network and processes, which all end with it.
isolated() { unshare --mount --net --pid --fork --kill-child --mount-proc "$@"; }

step "invalid input"
fails_with 'unknown target plan9/386' env RELEASE_TARGETS=plan9/386 packaging/release.sh "$work/none"
fails_with 'got 1.2$' env RELEASE_VERSION=1.2 packaging/release.sh "$work/none"
fails_with 'must be an empty directory' packaging/release.sh packaging
mkdir "$work/bin"
for tool in bash dirname realpath; do ln -s "$(command -v "$tool")" "$work/bin"; done
fails_with 'goreleaser is missing' env PATH="$work/bin" packaging/release.sh "$work/none"
[[ ! -e $work/none ]] || fail "a failed release left files"

step "build"
release=$work/release
packaging/release.sh "$release"
(cd "$release" && sha256sum --quiet --check SHA256SUMS)
equal "files with a checksum" "$(wc -l <"$release/SHA256SUMS")" "$(find "$release" -type f ! -name SHA256SUMS | wc -l)"

step "archive and versions"
mkdir "$work/archive"
tar -C "$work/archive" -xf "$release"/quire_*_linux_"$arch".tar.gz
quire=$work/archive/quire
version=$("$quire" version --json | jq -r .version)
files=$release/quire_${version}_linux_$arch
equal "quire --version" "$("$quire" --version)" "quire $version"
prints "^commit $(git rev-parse HEAD)" "$quire" version
fails_with 'not a dynamic executable' ldd "$quire"
equal "warnings in the manual" "$(zcat "$work"/archive/man/*.gz | man --warnings -l - 2>&1 >/dev/null)" ""
prints 'default: the host name' zcat "$work/archive/man/quire-serve.1.gz"
prints '"github.com/spf13/cobra"' jq '.packages[].name' "$files.spdx.json"
prints "^appVersion: \"?$version\"?\$" helm show chart "$release/quire-$version.tgz"
equal "npm version" "$(tar -xOf "$release"/quirelog-client-*.tgz package/package.json | jq -r .version)" "$version"
prints "^Version: $(sed 's/-alpha\./a/; s/-beta\./b/; s/-rc\./rc/' <<<"$version")\$" unzip -p "$release"/*.whl '*/METADATA'

step "the same files from another directory, umask, time zone and host name"
copy=$work/copy
(
	umask 077
	git clone --quiet --shared --no-checkout . "$copy"
	git -C "$copy" reset --quiet "$(git rev-parse HEAD)"
	git ls-files -z --cached --others --exclude-standard | tar -c --ignore-failed-read --null --files-from=- |
		tar -C "$copy" -x --touch --no-same-permissions
	# shellcheck disable=SC2016 # the inner shell expands it
	TZ=Asia/Tokyo unshare --uts sh -c 'hostname elsewhere && exec "$@"' sh \
		"$copy/packaging/release.sh" "$work/again" >/dev/null
)
diff "$release/SHA256SUMS" "$work/again/SHA256SUMS"

step "a later release, from a tag"
echo '# A line that the next release adds.' >>"$copy/packaging/quire.yaml"
next=999.0.0-rc.1
git -C "$copy" tag "v$next"
RELEASE_TARGETS=linux/$arch RELEASE_PARTS='' "$copy/packaging/release.sh" "$work/next" >/dev/null

for format in deb rpm; do
	step "install, upgrade and remove the .$format"
	isolated packaging/test/package.sh "$work/$format" "$files.$format" "$version" \
		"$work/next/quire_${next}_linux_$arch.$format" "$next"
done

step "image and compose files"
isolated packaging/test/image.sh "$work/image" "$files.image.tar" "$version"
step "ok"
