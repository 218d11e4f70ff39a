#!/usr/bin/env bash
# Sourced by scripts/clients --move, once Apache Kafka runs: clients and applications move to three nodes of Helix.
# shellcheck disable=SC2154,SC2034 # scripts/clients has the variables

old=$bootstrap
new_ports=$((${ports:-9090} + 400))
new=127.0.0.1:$((new_ports + 1)),127.0.0.1:$((new_ports + 2)),127.0.0.1:$((new_ports + 3))
destination() { "$root/scripts/cluster" "$1" --dir "$work/destination" "${@:2}"; }
mirror() { "$server" mirror "$@" --source "$old" -b "$new"; }

# verdict NAME CHECK COMMAND...
verdict() {
    if "${@:3}" >>"$logs/move" 2>&1; then echo "ok $2"; else echo "FAIL $2: see $logs/move"; fi | record "$1"
}

# launch NAME COMMAND...: the script ends it, if nothing else does.
launch() {
    "${@:2}" >>"$work/$1" 2>>"$logs/$1" &
    committers[$1]=$!
}

# end SIGNAL NAME
end() {
    kill "-$1" "${committers[$2]}"
    wait "${committers[$2]}" 2>/dev/null || true
    unset "committers[$2]"
}

await() { eventually "$@" || fail "waited $commit_deadline_s s for: $*"; }
has_replicas() { [ "$(find "$work/cluster" -path "*/$run-0/*.log" | wc -l)" = 3 ]; }

# Kafka takes the first offset of a partition from the name of its empty segment.
create_distant_topic() {
    local node
    await "$server" topics create "$run" -p 1 -r 3 -b "$old"
    await has_replicas
    for node in 1 2 3; do
        "$control" kill $node
        rm "$work/cluster/$node/data/$run-0/"0*
        touch "$work/cluster/$node/data/$run-0/00000001000000000000.log"
    done
    "$here/kafka-cluster" start --dir "$work/cluster" --ports "${ports:-9090}" -- log.cleaner.backoff.ms=300
}

# take CLIENT BOOTSTRAP COUNT
take() {
    prepare "$1"
    HELIX_CLIENTS_COUNT=$3 timeout "$program_deadline_s" "${program[@]}" take "$2" "$run" 2>>"$logs/$1" | tee -a "$logs/$1-taken" |
        grep ^took | grep -Eo '[0-9]+' >>"$work/taken-$1" || true
}

resumes() {
    local count
    count=$(wc -l <"$work/taken-$1")
    [ "$count" -ge 120 ] && take "$1" "$new" $((300 - count)) && seq 0 299 | cmp - "$work/taken-$1"
}

move_clients() {
    local name members=() history
    for name in "${only[@]}"; do
        # rskafka has no groups.
        if [ "$name" = kcat ] || { is_client "$name" && [ "$name" != rskafka ]; }; then members+=("$name"); fi
    done
    create_distant_topic
    prepare_java History java
    history=("${program[@]}" "$old" "$run")
    "${history[@]}" 50 0 0 199 2>>"$logs/move"
    for name in "${members[@]}"; do
        # kcat commits the marker that it has fetched ahead, so it must read up to there.
        if [ "$name" = kcat ]; then take kcat "$old" 200; else take "$name" "$old" 120; fi
    done
    "${history[@]}" 0 3000 200 299 2>>"$logs/move"
    prepare confluent-kafka-python
    "${program[@]}" compact "$old" "$run" 2>>"$logs/compact" | record compacted
    verdict mirror copy mirror run --once
    verdict mirror verify mirror verify
    for name in "${members[@]}"; do verdict "$name" resume resumes "$name"; done
    for name in "${only[@]}"; do
        if is_client "$name"; then bootstrap=$new run_program "$name" read compacted-{none=none,zstd=zstd}; fi
    done
}

# Writes numbers while the file exists, and prints them.
feed() {
    local count
    while [ -e "$work/feeding" ]; do
        count=$(wc -l <"$work/input")
        seq "$count" $((count + 99)) | "$server" produce input -b "$1" >&2
        seq "$count" $((count + 99))
        # The pace of the load.
        sleep 0.1
    done
}

start_feeding() { touch "$work/feeding" && launch input feed "$1"; }
stop_feeding() { rm "$work/feeding" && wait "${committers[input]}" && unset 'committers[input]'; }
start_copier() { launch copier "$server" mirror run --standby --source "$old" -b "$new"; }
start_group() { launch group kcat -b "$1" -G plain -q -u -X auto.offset.reset=earliest input; }
counts() { "$server" consume output -b "$1" 2>>"$logs/move"; }
has_counted() { [ "$(counts "$1" | wc -l)" -ge "$2" ]; }
has_read() { [ "$(wc -l <"$work/group")" -ge "$1" ]; }
has_offsets() { mirror status --groups | grep -E '^plain +Empty +equal' >/dev/null; }
await_output() { await has_counted "$new" $(($(wc -l <"$work/input") + $1)); }
is_read_once() { sort -n "$work/group" | cmp - "$work/input"; }

# Each line has a number, and how many with the same last digit there have been.
is_counted_once() {
    counts "$new" >"$work/counts" && cut -d ' ' -f 1 "$work/counts" | sort -n | cmp - "$work/input" &&
        awk '$2 != ++count[$1 % 10] { print; exit 1 }' "$work/counts"
}

move_applications() {
    local node counter
    "$server" topics create input output -p 4 -b "$old"
    prepare_java StreamsCounter java
    counter=("${program[@]}")
    launch counter "${counter[@]}" "$old" input output "$work/state"
    start_feeding "$old"
    start_group "$old"
    start_copier
    for node in 1 2 3; do
        await_output 100
        destination kill $node
        end KILL copier
        start_copier
        await_output 100
        destination run $node
    done
    await has_read 100
    end TERM group
    await has_offsets
    start_group "$new"
    await has_read $(($(wc -l <"$work/input") + 100))
    end KILL counter
    stop_feeding
    verdict mirror promote mirror promote --all --timeout 3m
    verdict mirror verify-promoted mirror verify
    launch counter "${counter[@]}" "$new" input output "$work/state"
    start_feeding "$new"
    await_output 1000
    stop_feeding
    await_output 0
    await has_read "$(wc -l <"$work/input")"
    verdict streams exactly-once is_counted_once
    verdict kcat moved-under-load is_read_once
}

build_gate_server
trap 'destination stop || true; cleanup' EXIT
destination start --ports "$new_ports" -- --set group.initial.rebalance.delay.ms=0
say "clients move"
move_clients
if [[ " ${only[*]} " == *' streams '* ]]; then
    say "applications move"
    move_applications
fi
