# Builds the artifacts with `packaging/release`, and publishes them for a version tag. A manual run publishes nothing.
# docs/internals/releasing.md describes the procedure and the variable, the environment and its secrets.
name: Release
on:
  push:
    tags: ['v[0-9]*']
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    # Naming the shell enables `pipefail`.
    shell: bash
env:
  REGISTRY: ${{ vars.REGISTRY }}
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  validate:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      actions: read
      contents: read
    steps:
      - uses: actions/checkout@v6.0.2
        with:
          fetch-depth: 0
      - run: packaging/publish check
        env:
          GH_TOKEN: ${{ github.token }}

  linux:
    needs: validate
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6.0.2
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
          generate-run-shell: false
      - run: rustup toolchain install
      - uses: actions/setup-python@v6.2.0
        with: { python-version: '3.15' }
      - uses: actions/setup-node@v6.2.0
        with: { node-version: 26 }
      - run: sudo apt-get update && sudo apt-get install --yes rpm
      - run: packaging/release --target ${{ matrix.target }} --image "$REGISTRY/barnabas" --out artifacts
      - run: tests/release/check artifacts
      - uses: actions/upload-artifact@v6.0.0
        with:
          name: ${{ matrix.target }}
          # The job `assemble` builds the files that all targets share.
          path: |
            artifacts/*
            !artifacts/SHA256SUMS
            !artifacts/*-chart.tgz
            !artifacts/*-npm.tgz

  macos:
    needs: validate
    strategy:
      matrix:
        include:
          - { runner: macos-15, target: aarch64-apple-darwin }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6.0.2
      - run: rustup toolchain install
      - uses: actions/setup-python@v6.2.0
        with: { python-version: '3.15' }
      - run: packaging/release --target ${{ matrix.target }} --out artifacts archive sbom wheel
      - name: Run the quick start with the unpacked archive
        run: |
          tar -C "$RUNNER_TEMP" --strip-components 1 -xzf artifacts/*-darwin.tar.gz
          tests/release/quick-start "$RUNNER_TEMP/README.md" "$RUNNER_TEMP/barnabas"
      - uses: actions/upload-artifact@v6.0.0
        with:
          name: ${{ matrix.target }}
          path: artifacts/*

  assemble:
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6.0.2
      - run: rustup toolchain install
      - uses: actions/setup-python@v6.2.0
        with: { python-version: '3.15' }
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
          generate-run-shell: false
      - uses: actions/setup-node@v6.2.0
        with: { node-version: 26 }
      - uses: actions/download-artifact@v7.0.0
        with:
          path: artifacts
          pattern: '{x86_64,aarch64}-*'
          merge-multiple: true
      # GitHub replaces the tilde in the package names of a pre-release with a dot, and SHA256SUMS must match.
      - name: Use the file names of the release assets
        run: |
          shopt -s nullglob
          for file in artifacts/*~*; do mv "$file" "${file//\~/.}"; done
      - run: packaging/release --image "$REGISTRY/barnabas" --out artifacts npm chart checksums
      - run: '"$(packaging/tool twine)/twine" check --strict artifacts/*.whl'
      - uses: actions/upload-artifact@v6.0.0
        with:
          name: release
          path: artifacts/*

  publish:
    if: github.event_name == 'push'
    needs: assemble
    # Only this environment has the secrets, and its rules require an approval and a version tag.
    environment: release
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      actions: read
      contents: write
      id-token: write # npm trusts this workflow and environment instead of a secret.
    steps:
      - uses: actions/checkout@v6.0.2
        with:
          fetch-depth: 0 # The tags decide whether this is the newest version.
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
          generate-run-shell: false
      - uses: actions/setup-python@v6.2.0
        with: { python-version: '3.15' }
      - uses: actions/setup-node@v6.2.0
        with: { node-version: 26 }
      - run: packaging/tool helm twine | tr ':' '\n' >>"$GITHUB_PATH"
      - uses: actions/download-artifact@v7.0.0
        with:
          name: release
          path: artifacts
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}
          USERNAME: ${{ secrets.REGISTRY_USERNAME }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          [[ $USERNAME && $PASSWORD && $TWINE_PASSWORD ]] || {
            echo "::error::Set the secrets REGISTRY_USERNAME, REGISTRY_PASSWORD and PYPI_TOKEN in the environment release."
            exit 1
          }
          # Helm uses Docker's credentials.
          docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          packaging/publish upload artifacts
