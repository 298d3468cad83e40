#!/usr/bin/env bash
# Builds a release from the working tree into OUTDIR, which must be empty or missing. It publishes nothing.
#
#   packaging/release.sh OUTDIR
#
# RELEASE_TARGETS       the platforms, by default
#                       "linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64"
# RELEASE_PARTS         what to build besides archives and packages, by default "image sbom chart npm wheel"
# RELEASE_VERSION       the version, by default that of the commit's tag, or else internal/base/buildinfo/VERSION
# RELEASE_IMAGE         the repository from which the chart pulls the image, by default that in its values.yaml
# RELEASE_CERTIFICATES  the image's root certificates, by default those of Debian's package ca-certificates
#
# docs/start/install.md describes the output. The script needs Linux, or the GNU versions of the basic tools.
set -euo pipefail
umask 022
export LC_ALL=C TZ=UTC

all_targets="linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64"
all_parts="image sbom chart npm wheel"
read -ra targets <<<"${RELEASE_TARGETS:-$all_targets}"
read -ra parts <<<"${RELEASE_PARTS-$all_parts}"
mozilla_roots=/usr/share/ca-certificates/mozilla

fail() {
	printf 'release: %s\n' "$@" >&2
	exit 1
}

wanted() { [[ " ${parts[*]} " == *" $1 "* ]]; }

# check_inputs reports all invalid settings and missing tools at once, before the slow work starts.
check_inputs() {
	local problems=() name
	need() { command -v "$1" >/dev/null || problems+=("$1 is missing: $2"); }
	((${#targets[@]} > 0)) || problems+=("RELEASE_TARGETS is blank; choose from: $all_targets")
	for name in "${targets[@]}"; do
		[[ " $all_targets " == *" $name "* ]] || problems+=("unknown target $name; choose from: $all_targets")
	done
	for name in "${parts[@]}"; do
		[[ " $all_parts " == *" $name "* ]] || problems+=("unknown part $name; choose from: $all_parts")
	done
	need go "it compiles Quire"
	need git "it provides the commit and its time"
	need jq "it reads goreleaser's list of files"
	need goreleaser "version 2.11 or later builds the archives and packages (conda-forge: goreleaser)"
	! wanted sbom || need syft "the part sbom needs it (conda-forge: syft)"
	! wanted chart || need helm "the part chart needs it (conda-forge: kubernetes-helm)"
	! wanted npm || need npm "the part npm needs it (Debian: npm)"
	! wanted wheel || python3 -c 'import build, hatchling' 2>/dev/null ||
		problems+=("python3 with build and hatchling is missing: the part wheel needs it (conda-forge: python-build hatchling)")
	! wanted image || [[ -r ${RELEASE_CERTIFICATES:-$mozilla_roots} ]] ||
		problems+=("${RELEASE_CERTIFICATES:-$mozilla_roots} is missing: set RELEASE_CERTIFICATES to a PEM file of root certificates")
	! wanted chart || [[ -d $repo/packaging/chart ]] || problems+=("packaging/chart is missing: the part chart needs it")
	! wanted wheel || [[ -d $repo/clients/python ]] || problems+=("clients/python is missing: the part wheel needs it")
	((${#problems[@]} == 0)) || fail "${problems[@]}"
}

# identify sets the version, the commit and the time of all files.
identify() {
	COMMIT=$(git rev-parse HEAD) || fail "$repo must be a git checkout"
	SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
	local tag
	tag=$(git -c versionsort.suffix=- tag --points-at HEAD --list 'v[0-9]*' --sort=-version:refname | sed -n 1p)
	VERSION=${RELEASE_VERSION:-${tag:-$(<internal/base/buildinfo/VERSION)}}
	VERSION=${VERSION#v}
	# Only these prereleases are valid and sort alike in Go, dpkg, rpm, Helm, npm and Python.
	[[ $VERSION =~ ^(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-(alpha|beta|rc)\.(0|[1-9][0-9]*))?$ ]] ||
		fail "the version must look like 1.2.3 or 1.2.3-rc.1 (or alpha, or beta), got $VERSION"
	if [[ -n $(git status --porcelain) ]]; then
		echo "release: warning: the working tree has uncommitted changes" >&2
		COMMIT+=-modified
	fi
	COMMIT_DATE=$(date -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
	export VERSION COMMIT COMMIT_DATE SOURCE_DATE_EPOCH
}

# copy_sources DIR DEST copies the files of DIR that git does not ignore, with uniform modes and times. It
# replaces links with their targets.
copy_sources() {
	mkdir -p "$2"
	git -C "$1" ls-files -z --cached --others --exclude-standard |
		tar -C "$1" -c --dereference --ignore-failed-read --mode=u+rw,go=rX --mtime="@$SOURCE_DATE_EPOCH" \
			--null --files-from=- |
		tar -C "$2" -x --no-same-owner
}

# replace_line FILE PATTERN LINE replaces the first line of FILE that matches PATTERN.
replace_line() {
	local number
	number=$(grep -n -m1 -E "$2" "$1") || fail "$1 has no line that matches $2"
	sed -i "${number%%:*}c\\$3" "$1"
	touch -d "@$SOURCE_DATE_EPOCH" "$1"
}

# binary TARGET prints the path of the binary that build_binaries compiled.
binary() {
	jq -er --arg target "$1" --arg dir "$work/" \
		'$dir + first(.[] | select(.type == "Binary" and .goos + "/" + .goarch == $target)).path' "$work/dist/artifacts.json"
}

build_binaries() {
	local stage=$work/stage
	mkdir -p "$stage"/{doc,completions,man,systemd}
	install -m 0644 LICENSE NOTICE README.md CHANGELOG.md "$stage/doc"
	install -m 0644 packaging/quire.service packaging/quire.yaml "$stage/systemd"
	go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$work/" ./cmd/quire ./internal/cli/manpages
	"$work/manpages" "$stage/man" "$VERSION" "$(date -d "@$SOURCE_DATE_EPOCH" +%F)"
	local shell list=${targets[*]//\//_}
	for shell in bash zsh fish; do
		"$work/quire" completion "$shell" >"$stage/completions/quire.$shell"
	done
	find "$stage" -exec touch -d "@$SOURCE_DATE_EPOCH" {} +

	ln -s "$repo" "$work/src"
	cp .goreleaser.yaml "$work/goreleaser.yaml"
	replace_line "$work/goreleaser.yaml" '^    targets:' "    targets: [${list// /, }]"
	# A snapshot needs no tag and publishes nothing. The go command already uses all cores for one target.
	(cd "$work" && goreleaser release --snapshot --parallelism 1 --timeout 2h) >"$work/log" 2>&1 ||
		fail "goreleaser failed:" "$(<"$work/log")"
	find "$work/dist" -maxdepth 1 -type f -name 'quire_*' -exec mv -t "$built" {} +
}

build_image() {
	# The system's own bundle is not the default, because it may include private CAs of the build machine.
	local certificates=${RELEASE_CERTIFICATES:-$work/roots.pem} target
	[[ -n ${RELEASE_CERTIFICATES:-} ]] || awk 1 "$mozilla_roots"/*.crt >"$certificates"
	go -C tools build -trimpath -buildvcs=false -o "$work/image" ./image
	for target in "${targets[@]}"; do
		[[ $target == linux/* ]] || continue
		"$work/image" -binary "$(binary "$target")" -certificates "$certificates" -docs . -arch "${target#*/}" \
			-version "$VERSION" -commit "$COMMIT" -time "$SOURCE_DATE_EPOCH" \
			-out "$built/quire_${VERSION}_${target/\//_}.image.tar"
	done
}

# The linked modules differ between platforms, so each binary has its own SBOM. jq replaces the current time and the
# random identifier that syft records.
build_sbom() {
	local target name path
	for target in "${targets[@]}"; do
		name=quire_${VERSION}_${target/\//_} path=$(binary "$target")
		(cd "${path%/*}" && SYFT_CHECK_FOR_APP_UPDATE=false syft scan --quiet "file:${path##*/}" \
			--source-name quire --source-version "$VERSION" --output spdx-json) |
			jq --arg id "https://github.com/quirelog/quire/sbom/$COMMIT/$name" \
				'.documentNamespace = $id | .creationInfo.created = (env.SOURCE_DATE_EPOCH | tonumber | todate)' \
				>"$built/$name.spdx.json"
	done
}

build_chart() {
	copy_sources packaging/chart "$work/chart"
	[[ -z ${RELEASE_IMAGE:-} ]] || replace_line "$work/chart/values.yaml" '^  repository:' "  repository: $RELEASE_IMAGE"
	helm package "$work/chart" --version "$VERSION" --app-version "$VERSION" --destination "$built" >/dev/null
}

build_npm() (
	copy_sources clients/typescript "$work/npm"
	install -m 0644 LICENSE "$work/npm"
	cd "$work/npm"
	npm ci --loglevel=error --prefer-offline --no-audit --no-fund --ignore-scripts
	npm version --loglevel=error --no-git-tag-version --allow-same-version "$VERSION"
	npm pack --loglevel=error --pack-destination "$built"
) >/dev/null

# Python's tools normalize a version such as 1.2.3-rc.1 to 1.2.3rc1.
build_wheel() {
	copy_sources clients/python "$work/python"
	replace_line "$work/python/pyproject.toml" '^version = ' "version = \"$VERSION\""
	python3 -m build --no-isolation --wheel --outdir "$built" "$work/python" >"$work/log" 2>&1 ||
		fail "building the wheel failed:" "$(<"$work/log")"
}

[[ $# == 1 && $1 != -* ]] || { sed -n '2,/^set /s/^# \?//p' "$0" >&2; exit 2; }
out=$(realpath -m "$1")
repo=$(realpath "$(dirname "$0")/..")
[[ ! -e $out || (-d $out && -z $(ls -A "$out")) ]] || fail "$out must be an empty directory, or not exist"
[[ -z ${RELEASE_CERTIFICATES:-} ]] || RELEASE_CERTIFICATES=$(realpath -m "$RELEASE_CERTIFICATES")
check_inputs
cd "$repo"
identify

# The caller's Go settings must not change the binaries. An empty GOFLAGS would fall back to `go env -w`.
export CGO_ENABLED=0 GOFLAGS=-mod=readonly GOWORK=off
unset GOOS GOARCH GOEXPERIMENT
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
built=$work/built
mkdir "$built"
for part in binaries "${parts[@]}"; do
	echo "release: $VERSION: $part" >&2
	"build_$part"
done
(cd "$built" && sha256sum -- *) >"$work/SHA256SUMS"

# OUTDIR gets its files only now, so that a failed build does not leave a partial release.
mkdir -p "$out"
mv -t "$out" "$built"/* "$work/SHA256SUMS"
ls "$out"
