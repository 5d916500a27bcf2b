# List the recipes.
default:
    @just --list

# What must hold before a commit; writes nothing.
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    cargo test --workspace
    -cargo deny check bans licenses sources
    .ci/lint

# Run eslint and ruff on all JavaScript and Python, or on the paths that are named.
lint *PATHS:
    .ci/lint {{PATHS}}

# Mend what can be mended by a tool.
fix:
    cargo fmt --all
    cargo clippy --workspace --all-targets --fix --allow-dirty
    .ci/lint --fix

# All tests, quick.
test *ARGS:
    cargo nextest run --workspace {{ARGS}}

# A rolling upgrade from an older release, under load; with --all from each of .ci/baseline.
upgrade *ARGS:
    .ci/upgrade {{ARGS}}

# Write the golden files of formats that have none: of a version directory that is new. Those that
# are there are never written again.
golden:
    FANFARE_GOLDEN=write cargo test -p fanfare-rpc --test golden
    FANFARE_GOLDEN=write cargo test -p fanfare-rpc -p fanfare-cluster --lib release
    FANFARE_GOLDEN=write cargo test -p fanfare-rpc --lib golden
    FANFARE_GOLDEN=write cargo test -p fanfare-consensus --lib -- golden release
    FANFARE_GOLDEN=write cargo test -p fanfare-protocol --test golden

# The model of core: so many seeds from the first.
model SEEDS="2000" FIRST="1":
    FANFARE_MODEL_SEEDS={{SEEDS}} FANFARE_MODEL_FIRST={{FIRST}} cargo test --release -p fanfare-core --test model -- --nocapture

# One seed of the simulation of whole nodes; `--log FILE --filter debug` writes what everybody said.
sim SEED="1" *ARGS:
    cd tests/sim && cargo run --quiet -- {{SEED}} {{ARGS}}

# So many seeds of it from the first, each in a process of its own.
sims COUNT="100" FIRST="1":
    cd tests/sim && cargo run --quiet -- {{FIRST}} --count {{COUNT}} --jobs "$(nproc)"

# Millions of wrong bytes for each reader of others' bytes, or those that are named: ten minutes each.
fuzz *TARGETS:
    .ci/fuzz {{TARGETS}}

# Plants bugs, one at a time, and says which of them the tests find: all, or those that are named.
mutants *BUGS:
    .ci/mutants {{BUGS}}

# At each barrier of a move each node that it is about is killed: so many rounds, each of them with
# other shards, nodes and leaders. One round is about forty moves.
barriers ROUNDS="3" FIRST="1":
    for n in $(seq {{FIRST}} $(({{FIRST}} + {{ROUNDS}} - 1))); do FANFARE_DEATHS=all FANFARE_SEED=$n cargo nextest run -p fanfare-tests --test stories --success-output final a_death || exit 1; done

# Three nodes in one process, with data in .fanfare-dev.
dev *ARGS:
    cargo run --release -- dev {{ARGS}}

# Load on three processes, one of them killed on the way, judged by the checker.
load *ARGS:
    cargo build --release -p fanfare-cli -p fanfare-tests
    target/release/fanfare-load {{ARGS}}

# A cluster in containers under faults: smoke, standard, standard:MIX, power or soak. Needs root, Docker's
# daemon and docker-compose; see docs/chaos.md.
chaos TIER="smoke" SEED="1" *ARGS:
    cargo build --release -p fanfare-cli -p fanfare-tests
    FANFARE_BIN=target/release/fanfare target/release/fanfare-chaos {{TIER}} {{SEED}} {{ARGS}}

# Figures of this machine, one node and three, into docs/figures.md or the files that are named.
figures *ARGS:
    cargo build --release -p fanfare-cli
    .ci/figures {{ARGS}}

# Everything there is to download, into target/release-VERSION: an hour of two cores.
release *ARGS:
    deploy/release {{ARGS}}
