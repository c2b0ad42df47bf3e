# All checks are defined in `./test`. This file only selects where and when they run.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 1'
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        suite: [default, ecosystem]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # The job runs as root on Debian so that `./test` can install its dependencies. The container is
    # privileged because the tests mount disks to simulate power failures and start a Docker engine.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged
    env:
      CI: true
    steps:
      - uses: actions/checkout@v6.0.2
      - run: rustup component add rustfmt clippy
      - run: ./test ${{ matrix.suite }}

  fuzz:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6.0.2
      - run: ./test fuzz

  # `./test` runs the short form of the randomized storage tests.
  long-storage-tests:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v6.0.2
      - run: BARNABAS_LONG=1 ./test storage

  # Runs `cargo deny check advisories`. It is scheduled because an advisory can appear without a commit.
  advisories:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6.0.2
      - run: ./test advisories

  # Checks that the project builds with the minimum supported Rust version (`rust-version` in Cargo.toml).
  stated-rust-version:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6.0.2
      - name: Build with the Rust version that Cargo.toml states
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          cargo "+$version" build --locked
