# Runs the soak every night, on request, and for each release. Each stage has its own job.
name: soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      seeds:
        description: The number of fresh simulation seeds.
        type: string

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: |
          stages=$(.ci/soak --list | jq -Rnc '[inputs | split(" ")[0]] - ["prepare"]')
          echo "stages=$stages" >>"$GITHUB_OUTPUT"

  stage:
    needs: list
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the released commits are built too
          persist-credentials: false
      - uses: ./.github/actions/ci
        with:
          command: QUIRE_SEEDS=${{ inputs.seeds }} .ci/soak prepare ${{ matrix.stage }}
      - name: Keep the fuzzer's failing inputs
        if: failure() && matrix.stage == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz
          path: "**/testdata/fuzz"
