#!/usr/bin/env bash
# Sourced by scripts/test: times steps, and runs some of them in the background.
#
# No function here may be called in a condition or before ||, because the shell would then ignore errors in the step.

logs=${target:?}/test-logs/$$
jobs_running=() open_steps=()

note() { printf '%s\t%s\t%s\n' "$1" $SECONDS "$2" >>"$logs/steps"; }

# step NAME COMMAND...
step() {
    open_steps+=("$1")
    note begun "$1"
    say "$1"
    "${@:2}"
    note passed "$1"
    unset 'open_steps[-1]'
}

# close_steps VERDICT
close_steps() {
    local name
    for name in "${open_steps[@]}"; do note "$1" "$name"; done
    open_steps=()
}

# in_background NAME NICENESS COMMAND...
# The job has a process group of its own, so that all its processes can be ended.
in_background() {
    local name=$1 niceness=$2
    shift 2
    echo "$name: in the background, with the log $logs/$name"
    # It may be awaited before it has started.
    : >"$logs/$name"
    set -m
    (
        set +m
        open_steps=()
        trap 'close_steps FAILED' EXIT
        trap 'close_steps stopped; exit 143' TERM
        renice -n "$niceness" -p $BASHPID >/dev/null 2>&1 || true
        "$@"
    ) </dev/null >>"$logs/$name" 2>&1 &
    set +m
    jobs_running+=("$! $name")
}

# await_job NAME
# Shows the job's output until it ends, and fails if the job has. Does nothing if there is no such job.
await_job() {
    local index pid name
    for index in "${!jobs_running[@]}"; do
        read -r pid name <<<"${jobs_running[index]}"
        [ "$name" = "$1" ] || continue
        tail --lines +1 --follow --sleep-interval 0.1 --pid "$pid" "$logs/$name" &
        # A signal interrupts wait, but no command in the foreground.
        wait $!
        unset 'jobs_running[index]'
        # A program that has crashed leaves its children behind.
        kill -- "-$pid" 2>/dev/null || true
        wait "$pid"
    done
}

# as_job NAME COMMAND...
as_job() {
    in_background "$1" 0 "${@:2}"
    await_job "$1"
}

# Prints -PID for a process and its descendants. For kill, these are the process groups that they lead.
groups_below() {
    local child
    echo "-$1"
    for child in $(pgrep -P "$1"); do groups_below "$child"; done
}

# Also shows the output of jobs that have failed, but were not awaited yet.
stop_jobs() {
    local job status
    for job in "${jobs_running[@]}"; do
        # Some programs leave the job's process group, as timeout does.
        # shellcheck disable=SC2046 # one word for each group
        kill -- $(groups_below "${job%% *}") 2>/dev/null || true
    done
    for job in "${jobs_running[@]}"; do
        status=0
        wait "${job%% *}" 2>/dev/null || status=$?
        [[ $status == 0 || $status == 143 ]] || cat "$logs/${job#* }"
    done
    wait 2>/dev/null
}

# A row for each step. Its bar shows when it ran.
print_times() {
    awk -F '\t' -v total=$SECONDS -v width=40 '
        $1 == "begun" { order[++count] = $3; begun[$3] = $2 }
        $1 != "begun" { ended[$3] = $2; verdict[$3] = $1 == "passed" ? "" : "  " $1 }
        END {
            for (row = 1; row <= count; row++) {
                name = order[row]
                if (!(name in ended)) { ended[name] = total; verdict[name] = "  stopped" }
                first = int(begun[name] * width / (total + 1))
                last = int(ended[name] * width / (total + 1))
                bar = ""
                for (column = 0; column < width; column++) bar = bar (column >= first && column <= last ? "#" : ".")
                printf "%5d s  %s  %s%s\n", ended[name] - begun[name], bar, name, verdict[name]
            }
            printf "%5d s  total\n", total
        }' "$logs/steps"
}
