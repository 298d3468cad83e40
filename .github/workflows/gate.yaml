# Runs the landing gate on every push and pull request.
name: gate

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the released commits are built too
          persist-credentials: false
      - uses: ./.github/actions/ci
        with:
          command: .ci/run
