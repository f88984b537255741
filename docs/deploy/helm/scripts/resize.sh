#!/bin/bash
# Prepares the cluster for having REPLICAS broker pods. Helm changes the StatefulSet only if this script succeeds.
# It can be interrupted and repeated. Its arguments are the flags with which it logs in.
set -euo pipefail

if [[ -v MAINTENANCE ]]; then
    [[ ${INSTALLED_REPLICAS:-$REPLICAS} != "$REPLICAS" ]] || exit 0
    echo "error: the cluster cannot be resized during maintenance: keep brokers.replicas=$INSTALLED_REPLICAS" >&2
    exit 1
fi

if ! listing=$(ottla broker list --timeout 15s "$@"); then
    # An upgrade that keeps the size may be the one that repairs the cluster. Some tools also run this before the installation.
    if [[ ${INSTALLED_REPLICAS:-$REPLICAS} == "$REPLICAS" ]]; then
        echo "The cluster does not answer. The upgrade continues, because it does not change the number of brokers."
        exit 0
    fi
    echo "error: the cluster must answer before it can be resized: keep brokers.replicas=$INSTALLED_REPLICAS until it does" >&2
    exit 1
fi

assignments=()
leaving=()
while read -r id _ address _ assigned _; do
    # This skips the heading, and brokers that joined from outside this release.
    [[ $address == "$STATEFUL_SET-$id."* ]] || continue
    assignments[id]=$assigned
    ((id < REPLICAS)) || leaving+=("$id")
done <<<"$listing"
if ((${#assignments[@]} == 0)); then
    echo "error: the cluster lists no broker of $STATEFUL_SET: $listing" >&2
    exit 1
fi

# The cluster refuses an id that was decommissioned until it is recommissioned. A drained broker stays drained.
for ((id = 0; id < REPLICAS; id++)); do
    [[ ${assignments[id]:-none} == none ]] || continue
    if answer=$(ottla broker recommission "$id" "$@" 2>&1); then
        echo "Broker $id is recommissioned."
    elif [[ $answer != *"No broker with id $id is registered"* ]]; then
        echo "$answer" >&2
        exit 1
    fi
done

decommission() {
    ottla broker decommission --yes ${THROTTLE:+--throttle "$THROTTLE"} "$@"
}

# All brokers start to leave before the first is waited for, so that replicas do not move to a broker that leaves next.
for id in "${leaving[@]}"; do
    if [[ ${assignments[id]} != none ]] && ! decommission "$id" "$@"; then
        ottla broker recommission "${leaving[@]}" "$@"
        echo "error: broker $id cannot leave for the reason above, so the cluster keeps its size" >&2
        exit 1
    fi
done
for id in "${leaving[@]}"; do
    # The command fails if a broker leaves between two of its first requests.
    decommission "$id" --wait "$@" || decommission "$id" --wait "$@"
done
