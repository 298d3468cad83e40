name: ci
description: Installs Go, Node.js and micromamba, and runs .ci/run or .ci/soak as root.

inputs:
  command:
    description: The script and its stages, after any environment variables.
    required: true

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v5
      with:
        go-version: 1.26.x
        check-latest: true
        cache: false # root has its own caches
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v2
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: |
        sudo git config --system --add safe.directory '*'
        sudo env "PATH=$PATH" bash -c "$COMMAND"
