# The everyday commands of this repository. CI runs .ci/run instead, which does not need `just`.

# List the recipes.
default:
    @just --list

# Check the format, the lints and the documentation, and run all Rust tests.
check:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    tests/lint
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --document-private-items
    cargo test --workspace

# Apply Clippy's suggestions and format the code.
fix:
    cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
    cargo fmt --all

# Run the tests whose names contain FILTER.
test filter="":
    cargo test --workspace {{filter}}

# Run the proofs of an area, or single ones, at their small size; add --full for the nightly size. Without a name, list them.
[positional-arguments]
prove *arguments:
    @tests/prove "$@"

# Run every proof at its small size, and the field cases in CASES that no test holds. A second run repeats only what has not passed.
[positional-arguments]
release-check *arguments:
    @tests/prove --resume --strict --jobs 2 checks "$@"

# Check the licences, and run the named proofs or all of them at full size. All of them take hours.
nightly *which="all": deny
    tests/prove --full {{which}}

# Simulate SEEDS histories of an area: replication, disks, groups, queues, schedules, transactions, tiering or quorum.
simulate area="replication" seeds="1000":
    SEEDS={{seeds}} tests/prove {{ if area == "quorum" { "cluster/simulated-quorum" } else { area + "/simulated" } }}

# Test the lock-free code under every interleaving that loom finds.
loom:
    tests/loom/run

# Fuzz one decoder for SECS seconds (installs cargo-fuzz).
fuzz target secs="60":
    fuzz/run {{target}} {{secs}}

# Check the licences, bans and sources of every dependency (needs cargo-deny).
deny:
    cargo deny check licenses bans sources

# Check every dependency for known vulnerabilities (needs cargo-deny and the advisory database on GitHub).
advisories:
    cargo deny check advisories

# Build the Debian package (installs cargo-deb).
deb:
    docs/deploy/deb

# Build the release archives for x86-64 and ARM Linux, with their checksums (installs Zig).
archives:
    docs/deploy/archives
