# Publishes a release when a tag such as v1.2.3 is pushed. docs/internals/releasing.md lists the variables and secrets.
# Each destination has its own job, so that a failed upload can be repeated alone.
name: release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  IMAGE: ${{ vars.IMAGE_REPOSITORY }}
  CHARTS: ${{ vars.CHART_REPOSITORY }}
  PRERELEASE: ${{ contains(github.ref_name, '-') }}

jobs:
  gate:
    uses: ./.github/workflows/gate.yaml

  soak:
    uses: ./.github/workflows/soak.yaml
    with:
      seeds: "10000"

  build:
    needs: [gate, soak]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - name: Check the repository's variables
        run: |
          : "${IMAGE:?set the repository variable IMAGE_REPOSITORY}"
          : "${CHARTS:?set the repository variable CHART_REPOSITORY}"
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: 1.26.x
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: release
          create-args: -c conda-forge goreleaser=2.11 syft kubernetes-helm python=3.11 python-build hatchling
      - name: Build
        run: |
          PATH=$MAMBA_ROOT_PREFIX/envs/release/bin:$PATH RELEASE_IMAGE=$IMAGE RELEASE_VERSION=$GITHUB_REF_NAME \
            packaging/release.sh "$RUNNER_TEMP/release"
      - name: Run the demo from the package
        run: |
          sudo dpkg --install "$RUNNER_TEMP"/release/*_linux_amd64.deb
          test "$(quire --version)" = "quire ${GITHUB_REF_NAME#v}"
          quire demo
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: ${{ runner.temp }}/release
          if-no-files-found: error

  image:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Push both architectures under one tag
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          version=${GITHUB_REF_NAME#v}
          docker login "${IMAGE%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          for arch in amd64 arm64; do
            docker load --input "quire_${version}_linux_$arch.image.tar"
            docker tag "quire:$version" "$IMAGE:$version-$arch"
            docker push "$IMAGE:$version-$arch"
          done
          tags=(--tag "$IMAGE:$version")
          [[ $PRERELEASE == true ]] || tags+=(--tag "$IMAGE:latest")
          docker buildx imagetools create "${tags[@]}" "$IMAGE:$version-amd64" "$IMAGE:$version-arm64"

  chart:
    needs: image
    runs-on: ubuntu-24.04
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Push the chart
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
        run: |
          helm registry login "${CHARTS%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          helm push "quire-${GITHUB_REF_NAME#v}.tgz" "oci://$CHARTS"

  npm:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - uses: actions/setup-node@v4
        with:
          node-version: 24
      - name: Publish the TypeScript client
        run: |
          tag=latest
          [[ $PRERELEASE == false ]] || tag=next
          npm publish ./quirelog-client-*.tgz --access public --tag "$tag"

  python:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      id-token: write # trusted publishing
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: mkdir dist && mv ./*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  files:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --verify-tag --prerelease="$PRERELEASE" --title "Quire ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
