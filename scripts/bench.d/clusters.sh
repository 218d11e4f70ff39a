#!/usr/bin/env bash
# Sourced by the rows that start their own clusters, in the directory of their first argument.

source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

build_server
need_kafka
command -v go >/dev/null || fail "go is missing; install it from https://go.dev/dl"
mkdir "${1:?name a new directory for the data}"
dir=$(realpath "$1")
# Each file named pid belongs to a process that this script has started.
trap 'find "$dir" -name pid -exec cat {} + | xargs -r kill -9 || true; rm -rf "$dir"' EXIT
(cd "$root/scripts/bench.d/load" && go build -o "$dir/load" .)
cd "$dir"

# start_kafka NAME NODES PORTS [PROPERTY=VALUE ...]
start_kafka() {
    KAFKA_HEAP=1g "$root/scripts/clients.d/kafka-cluster" start --dir "$1" --nodes "$2" --ports "$3" -- \
        log.segment.delete.delay.ms=1000 broker.session.timeout.ms=9000 broker.heartbeat.interval.ms=2000 "${@:4}"
}

# start_helix PORTS [FLAG ...]
start_helix() { "$root/scripts/cluster" start --dir helix --ports "$1" -- --set helix.wal.reclaim.interval.ms=1000 "${@:2}"; }

calc() { awk "BEGIN { printf \"%.2f\", ($1) }"; }

# The CPU seconds of the processes in these directories.
cpu_s() {
    find "$@" -maxdepth 2 -name pid -exec sed 's|.*|/proc/&/stat|' {} + | while read -r file; do cat "$file"; done |
        awk -v hz="$(getconf CLK_TCK)" '{ ticks += $14 + $15 } END { print ticks / hz }'
}

# await COMMAND...
await() {
    local until=$((SECONDS + 600))
    until "$@"; do
        [ $SECONDS -lt $until ] || fail "waited ten minutes for: $*"
        sleep 0.2
    done
}

is_small() { [ "$(du -sm "$1" 2>/dev/null | cut -f 1)" -lt "$2" ]; }

# remove CLUSTER ADDRESS TOPIC: returns once its files are gone. Each node of Helix keeps a reserve and spare files.
remove() {
    # A busy Kafka sometimes responds that the topic is unknown. Its files tell whether it is deleted.
    "$server" topics delete "$3" --yes -b "$2" >/dev/null || [ "$1" != helix ]
    if [ "$1" = helix ]; then await is_small helix 4500; else await is_small "$1" 100; fi
    sync
}
