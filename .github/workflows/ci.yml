# The steps of .ci/run as parallel jobs. Each job has a machine of its own, so there is time for some of .ci/nightly too.
# The quick checks come first, so that a typo does not start the slow ones.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "0"

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: lint
      - run: cargo fmt --all --check
      - run: cargo clippy --locked --workspace --all-targets -- -D warnings
      - run: cargo clippy --locked --workspace --test interop --test determinism --test scenarios -- -D warnings
      - run: cargo clippy --locked --package fanfare-client -- -D warnings
      - run: cargo clippy --manifest-path tests/peers/Cargo.toml --all-targets -- -D warnings
      - run: .ci/lint
      - run: .ci/types
      - uses: EmbarkStudios/cargo-deny-action@v2

  unit:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: cargo test --locked --workspace --exclude fanfare-tests --exclude fanfare-tools

  clusters:
    needs: [lint, unit]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - run: cargo test --locked -p fanfare-tests
      - run: cargo test --locked --workspace --bin fanfare-chaos --bin fanfare-conform --bin fanfare-load --bin fanfare-measure

  desktops:
    needs: [lint, unit]
    uses: ./.github/workflows/desktops.yml

  scripts:
    name: ${{ matrix.script }}
    needs: [lint, unit]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { script: openapi }
          - { script: dialects }
          - { script: outbound }
          - { script: clients }
          - { script: libraries }
          - { script: libraries --conform }
          - { script: languages }
          - { script: browser }
          - { script: upgrade }
          - { script: sim, cache: sim }
          - { script: deploy, root: true }
          - { script: chaos, root: true }
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade test builds older releases.
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.cache || 'scripts' }}
      - if: matrix.script == 'languages'
        uses: mamba-org/setup-micromamba@v2
      - if: ${{ !matrix.root }}
        run: .ci/${{ matrix.script }}
      - name: Build as the runner's user, so that the cache stays readable
        if: matrix.root
        run: |
          .ci/binary fanfare-chaos
          echo "FANFARE_BIN=$(.ci/binary)" >>"$GITHUB_ENV"
      - if: matrix.root
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "BUILT=$PWD/target/debug" .ci/${{ matrix.script }}
