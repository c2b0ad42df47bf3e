name: Toolchains
description: Installs GCC, micromamba and the languages that `tests/needs` asks for, on Linux.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6.2.0
      with: { go-version: '1.27', cache: false }
    - uses: actions/setup-node@v6.2.0
      with: { node-version: 26 }
    - uses: actions/setup-java@v5.2.0
      with: { distribution: temurin, java-version: 25 }
    - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
      with:
        init-shell: none
        generate-run-shell: false
    - run: '"$GITHUB_ACTION_PATH/install" "$RUNNER_TEMP/toolchains" && echo "$RUNNER_TEMP/toolchains/bin" >>"$GITHUB_PATH"'
      shell: bash
