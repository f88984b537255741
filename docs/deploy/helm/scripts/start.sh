#!/bin/bash
# Starts a node with the settings that differ from pod to pod.
set -euo pipefail

id=$((FIRST_ID + ${POD_NAME##*-}))
flags=(--config-file /etc/ottla/config/server.properties --id "$id" --roles "$ROLES")

if [[ ,$PEERS == *,$id@* ]]; then
    flags+=(--peers "$PEERS")
else
    flags+=(--join "$(sed -E 's/[0-9]+@//g' <<<"$PEERS")")
fi

listeners=CONTROLLER://:9093
advertised=CONTROLLER://$POD_HOST:9093
if [[ $ROLES == *broker* ]]; then
    listeners+=,INTERNAL://:9092
    advertised+=,INTERNAL://$POD_HOST:9092
    flags+=(-c inter.broker.listener.name=INTERNAL)
fi
if [[ -v EXTERNAL_HOST ]]; then
    port=9094
    [[ ! -v FIRST_NODE_PORT ]] || port=$((FIRST_NODE_PORT + id))
    listeners+=,EXTERNAL://:9094
    advertised+=,EXTERNAL://${EXTERNAL_HOST//'{id}'/$id}:$port
fi

if [[ -v RACK_LABEL ]]; then
    rack=$(sed -n '/^    "labels": {/,/^    }/s|^ *"'"$RACK_LABEL"'": "\(.*\)".*|\1|p' /etc/ottla/node/node.json)
    if [[ -z $rack ]]; then
        echo "error: the rack is unknown, because the Kubernetes node has no label $RACK_LABEL: label it and delete this pod, or change rack.label" >&2
        exit 1
    fi
    flags+=(--rack "$rack")
fi

exec ottla node start "${flags[@]}" -c "listeners=$listeners" -c "advertised.listeners=$advertised"
