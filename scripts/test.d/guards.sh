#!/usr/bin/env bash
# Sourced by scripts/test: decides which slow checks a change needs. The night runs them all.
#
# Each such check guards some files. Once it has passed, scripts/test.d/passed/NAME has the checksum of those files.
# CI runs the check whenever they have another one.

passed_checks=scripts/test.d/passed

# Leaves out what editors, Python and failed tests put beside the sources.
files_in() {
    find "$@" -type f ! -name '.*.sw?' ! -name '*~' ! -name '*.orig' ! -name '*.pyc' ! -name '*.proptest-regressions' ||
        fail "a guarded file has moved; correct scripts/test.d/guards.sh"
}

# files_with PATTERN DIRECTORY...
files_with() { grep -rlE --include '*.rs' "$@"; }

# The formats on disk and between nodes. They are spread over the broker, so this names the parts that have none. Even
# there, a file counts once it encodes something, has a type that can be decoded, or asks for the feature level.
guarded_by_upgrade() {
    local without_formats='^helix-server/(src/(cli|doctor)|crates/(console|schemas)/'
    without_formats+='|crates/[a-z]+/src/(client|commands|decoding|handlers|ops|pattern)/)'
    files_in helix-{raft,server,wal}/src helix-server/crates/*/src | grep -vE "$without_formats"
    files_with 'Deserialize|postcard|versioned|\b(Level|Protocol)::' helix-server/{src,crates}
    files_in Cargo.{lock,toml} helix-*/Cargo.toml helix-server/crates/*/Cargo.toml scripts/{cluster,upgrade} \
        helix-workload/src/{*.rs,groups,transactions}
}

# Only comments with a link, a tag or an example can cause a warning.
guarded_by_doc() {
    files_with '^\s*//[/!].*(\[|<|://|```)' "${source_folders[@]:?}"
    files_in Cargo.toml "${source_folders[@]/%//lib.rs}"
}

# The benchmark, and the metrics that it reads.
guarded_by_measurements() {
    files_in helix-workload/src/compare helix-workload/src/*.rs helix-workload/src/{flood,groups,transactions} \
        helix-workload/tests/{benchmark.rs,cluster/compare.rs,cluster/idle_cost.rs,steady_state_throughput.rs,support} \
        helix-server/crates/platform/src/ops/metrics
}

# The packages' scripts and files, and the settings, start-up and metrics that these rely on.
guarded_by_packages() {
    files_in scripts/package scripts/package.d .dockerignore Containerfile docs/{compose,kubernetes.yml,monitoring,start.md} \
        helix-server/src/{cli,main.rs} helix-server/crates/{platform/src/{config,ops},replication/src/founding}
}

guarded_by_quick_broker() {
    files_in scripts/{cluster,helix-server,lib.sh,run} scripts/test.d/{profile.toml,quick-broker} Cargo.toml \
        helix-*/{Cargo.toml,src/planted.rs} helix-server/{build.rs,crates/*/Cargo.toml}
    files_with 'debug_assertions|HELIX_PLANTED' "${source_folders[@]}"
}

# guarded_files NAME
guarded_files() {
    case $1 in
        # The models import no code of Helix, so only their own changes can fail them.
        *model) files_in "helix-raft/tests/$1" ;;
        *) "guarded_by_${1//-/_}" ;;
    esac
}

# Sets checksum to that of the files that a check guards.
take_checksum() {
    local files
    files=$(set -e && guarded_files "$1")
    checksum=$(LC_ALL=C sort -u <<<"$files" | xargs -d '\n' sha256sum | sha256sum | cut -c 1-16)
}

# Sets due to those of the named checks whose files have changed since they passed.
find_due() {
    local name
    due=()
    for name in "$@"; do
        take_checksum "$name"
        [ "$checksum" = "$(cat "$passed_checks/$name" 2>/dev/null)" ] || due+=("$name")
    done
}

# recording NAME COMMAND...
# Runs a check, and records that it has passed. That proves nothing about this checkout if the check has skipped a
# part, or has tested programs that the user has named.
recording() {
    local checksum all_skipped=$SKIPPED_CHECKS_FILE
    local -x SKIPPED_CHECKS_FILE=${logs:?}/skipped-by-$1
    take_checksum "$1"
    : >"$SKIPPED_CHECKS_FILE"
    "${@:2}"
    cat "$SKIPPED_CHECKS_FILE" >>"$all_skipped"
    [[ ! -s $SKIPPED_CHECKS_FILE && -z ${given_programs?} ]] || return 0
    [ "$checksum" != "$(cat "$passed_checks/$1" 2>/dev/null)" ] || return 0
    mkdir -p $passed_checks
    echo "$checksum" >"$passed_checks/$1"
    echo "Commit $passed_checks/$1, or CI runs that check each time." | tee -a "$all_skipped"
}
