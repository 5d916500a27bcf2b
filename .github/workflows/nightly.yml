# The tests that take too long for every change. Each night uses other seeds, which the log of a job shows.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "0"
  # The number of the run with three zeros, so that the ranges of two nights do not overlap.
  SEED: ${{ github.run_number }}000

jobs:
  full:
    uses: ./.github/workflows/full.yml

  long:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulation
            run: FIRST=$SEED SEEDS=200 .ci/sim
          - name: model
            run: FANFARE_MODEL_FIRST=${SEED}00 FANFARE_MODEL_SEEDS=20000 cargo test --release -p fanfare-core -F testing --test model
          - name: power-cuts
            run: FANFARE_CRASH_SEEDS=50 cargo test --release -p fanfare-consensus power
          - name: moves
            run: FANFARE_DEATHS=all FANFARE_SEED=$SEED cargo test -p fanfare-tests --test stories survives_a_crash
          - name: first-run
            run: .ci/first-run
          - name: planted-bugs
            run: .ci/mutants
          - name: libraries
            run: FULL=1 SEEDS=$SEED..$((SEED + 99)) .ci/libraries --network
          - name: phones
            run: .ci/phones
          - name: platforms
            run: rustup component add rust-src && .ci/platforms
          - name: fuzzing
            run: cargo install --locked cargo-fuzz && .ci/fuzz
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.name }}
      - if: matrix.name == 'phones'
        uses: mamba-org/setup-micromamba@v2
      - run: ${{ matrix.run }}
      - if: failure() && matrix.name == 'fuzzing'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: fuzz/artifacts

  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
        with:
          cache: release
          packages: iptables tc:iproute2 mkfs.ext4:e2fsprogs gcc
      - run: cargo build --locked --release -p fanfare-cli -p fanfare-tools
      - run: sudo env "PATH=$PATH" FANFARE_BIN=target/release/fanfare target/release/fanfare-chaos standard "$SEED"
      - if: failure()
        run: sudo chown -R "$USER" target/chaos
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: chaos-report
          path: target/chaos
