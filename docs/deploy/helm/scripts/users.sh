#!/bin/bash
# Gives each user of the mounted Secret its password. The arguments are the flags with which the script logs in.
set -euo pipefail
shopt -s nullglob

# A new cluster creates admin only while it has no users, so the others have to wait for that.
until users=$(ottla user list "$@") && [[ $users == *SCRAM-SHA* ]]; do
    echo "Waiting for the cluster and its first administrator."
    sleep 1
done

for file in /etc/ottla/users/*; do
    ottla user create "${file##*/}" --if-not-exists --new-password-file "$file" "$@"
    ottla user passwd "${file##*/}" --new-password-file "$file" "$@"
done
