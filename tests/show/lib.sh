# Sourced by the scripts of this directory. Each of them shows one promise and exits 0 or 1.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
show=$(basename "$0")
work=$(mktemp -d "${TMPDIR:-/tmp}/ottla-$show.XXXXXX")
pids=()
# shellcheck source=/dev/null
. "$root/tests/interop/lib/need.sh"

# Ends what this script started, by process id, and removes its files.
cleanup() {
    local pid
    for pid in "${pids[@]}"; do
        kill -9 "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    rm -rf "$work"
}
trap cleanup EXIT

say() { printf '%s: %s\n' "$show" "$*"; }
fail() { printf '%s: FAILED: %s\n' "$show" "$*" >&2; exit 1; }
passed() { say "passed: $*"; exit 0; }

# Builds the release binary and names it.
release_binary() {
    (cd "$root" && cargo build --release --quiet --bin ottla)
    printf '%s\n' "$root/target/release/ottla"
}

# Builds the release binary of the fault tests and names it.
fault_binary() {
    (cd "$root" && cargo build --release --quiet -p ottla-jepsen --features node --bin ottla-fault)
    printf '%s\n' "$root/target/release/ottla-fault"
}

# Unpacks the first release, which knows feature level 1 only, and names it. RELEASED: where the released builds are.
older_binary() {
    local packed=${RELEASED:-$root/../shared/released}/30a610b/ottla.xz
    [ -f "$packed" ] || fail "no $packed"
    need xz xz-utils >&2
    xz -dc "$packed" >"$work/older" && chmod +x "$work/older" && printf '%s\n' "$work/older"
}

# The figures of a run from its report: result, operations, acknowledged, unclear, changes of leader, deaths at work of all, truncations, recovery.
run_figures() {
    [ -f "$1" ] || { echo not-run; return; }
    python3 - "$1" <<'END'
import json, sys
report = json.load(open(sys.argv[1]))
counts, met = report["verdict"]["counts"], report["met"]
recovered = f"{report['recovered_ms']}ms" if report["recovered_ms"] is not None else "never"
deaths = f"{met.get('deaths with work under way', 0)}/{met.get('deaths', 0)}"
print(report["result"], counts["operations"], counts["acknowledged"], counts["ambiguous"], met.get("leader changes", 0), deaths,
      met.get("truncations", 0), recovered)
END
}

# Waits until the node that writes to FILE says where it listens, and prints that.
listening_on() {
    local file=$1 pid=$2 line
    for _ in $(seq 1 1200); do
        line=$(grep -o 'listening on [^, ]*' "$file" || true)
        if [ -n "$line" ]; then printf '%s\n' "${line#listening on }"; return; fi
        kill -0 "$pid" 2>/dev/null || { cat "$file" >&2; fail "the node ended before it was ready"; }
        sleep 0.05
    done
    fail "the node was not ready within a minute"
}
