# Builds the artifacts with `packaging/release`, and publishes them for a version tag. A manual run publishes nothing.
# docs/internals/releasing.md describes the procedure and the required variable and secrets.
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

jobs:
  validate:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      version: ${{ steps.version.outputs.version }}
    steps:
      - uses: actions/checkout@v6.0.2
      - name: Check the registry configuration
        env:
          HAS_CREDENTIALS: ${{ secrets.REGISTRY_USERNAME != '' && secrets.REGISTRY_PASSWORD != '' }}
        run: |
          [[ $REGISTRY == ?*/?* ]] || { echo "::error::Set the repository variable REGISTRY to HOST/NAMESPACE."; exit 1; }
          $HAS_CREDENTIALS || { echo "::error::Set the secrets REGISTRY_USERNAME and REGISTRY_PASSWORD."; exit 1; }
      - name: Check the version
        id: version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          echo "version=$version" >>"$GITHUB_OUTPUT"
          [ "$GITHUB_EVENT_NAME" = push ] || exit 0
          [ "$GITHUB_REF_NAME" = "v$version" ] ||
            { echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml requires v$version."; exit 1; }
          grep -qF "## [$version]" CHANGELOG.md || { echo "::error::Add a section [$version] to CHANGELOG.md."; exit 1; }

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
      - uses: mamba-org/setup-micromamba@v2.0.4
        with:
          init-shell: none
          generate-run-shell: false
      - run: rustup default 1.95.0
      - run: sudo apt-get update && sudo apt-get install --yes rpm
      - run: packaging/release --target ${{ matrix.target }} --image "$REGISTRY/barnabas" --out artifacts
      - run: tests/release/check artifacts
      - uses: actions/upload-artifact@v6.0.0
        with:
          name: ${{ matrix.target }}
          # The last job builds the files that all targets share.
          path: |
            artifacts/*
            !artifacts/SHA256SUMS
            !artifacts/*-chart.tgz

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
      - run: rustup default 1.95.0
      - run: packaging/release --target ${{ matrix.target }} --out artifacts archive sbom wheel npm
      - name: Run the quick start with the unpacked archive
        run: |
          tar -C "$RUNNER_TEMP" --strip-components 1 -xzf artifacts/*-darwin.tar.gz
          tests/release/quick-start "$RUNNER_TEMP/README.md" "$RUNNER_TEMP/barnabas"
      - uses: actions/upload-artifact@v6.0.0
        with:
          name: ${{ matrix.target }}
          path: artifacts/*

  publish:
    if: github.event_name == 'push'
    needs: [validate, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    env:
      VERSION: ${{ needs.validate.outputs.version }}
    steps:
      - uses: actions/checkout@v6.0.2
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2.0.4
        with:
          init-shell: none
          generate-run-shell: false
      - uses: actions/download-artifact@v7.0.0
        with:
          path: artifacts
          merge-multiple: true
      # GitHub replaces the tilde in the package names of a pre-release with a dot, and SHA256SUMS must match.
      - name: Use the file names of the release assets
        run: |
          shopt -s nullglob
          for file in artifacts/*~*; do mv "$file" "${file//\~/.}"; done
      - run: packaging/release --image "$REGISTRY/barnabas" --out artifacts chart checksums
      - name: Push the image and the chart
        env:
          USERNAME: ${{ secrets.REGISTRY_USERNAME }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$PASSWORD"
          image=$REGISTRY/barnabas
          for architecture in amd64 arm64; do
            docker load --input "artifacts/barnabas-$VERSION-image-$architecture.tar.gz"
            docker push "$image:$VERSION-$architecture"
          done
          tags=(--tag "$image:$VERSION")
          [[ $VERSION == *-* ]] || tags+=(--tag "$image:latest")
          docker buildx imagetools create "${tags[@]}" "$image:$VERSION-amd64" "$image:$VERSION-arm64"
          # Helm uses Docker's credentials.
          "$(packaging/tool helm)/helm" push "artifacts/barnabas-$VERSION-chart.tgz" "oci://$REGISTRY/charts"
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v title="[$VERSION]" '$1 == "##" { selected = $2 == title; next } selected' CHANGELOG.md >notes.md
          options=(--verify-tag --title "Barnabas $VERSION" --notes-file notes.md)
          [[ $VERSION != *-* ]] || options+=(--prerelease)
          gh release create "v$VERSION" "${options[@]}" artifacts/*
