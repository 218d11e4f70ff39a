# Sourced by the other scripts: paths, messages, and the installation of missing packages.
# shellcheck shell=bash

set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
[[ $target == /* ]] || target=$root/$target
# Otherwise cargo's configuration could send new programs elsewhere, and the scripts would run old ones.
export CARGO_BUILD_TARGET_DIR=$target
# Downloads and built tools, shared by all checkouts.
cache=${HELIX_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/helix}
# The sources of all crates, from the root.
# shellcheck disable=SC2034 # for the scripts that source this one
mapfile -t source_folders < <(cd "$root" && printf '%s\n' helix-*/src helix-server/crates/*/src)
# The program's package and its parts.
mapfile -t server_packages < <(echo helix-server && cd "$root/helix-server/crates" && printf 'helix-%s\n' *)
# The release of Apache Kafka that Helix is compared with.
kafka_version=4.4.0
# librdkafka compiles sooner without debug symbols, and runs as fast.
export MKL_NO_DEBUG_SYMBOLS=y

say() { printf '\n== %s  [%(%H:%M:%S)T]\n' "$*" -1; }
fail() {
    printf '%s: %s\n' "${0##*/}" "$*" >&2
    exit 1
}

# scripts/test repeats these lines at its end.
skipped() { echo "SKIPPED: $*" | tee -a "${SKIPPED_CHECKS_FILE:-/dev/null}"; }

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

# A script that must install nothing sets this to no.
may_install=yes

# need_packages [--for REASON] PACKAGE...
# Installs those of the Debian packages that are missing. If it can't, it tells the user what to install.
need_packages() {
    local missing=() package reason="for ${0#"$root"/}" advice
    [ "${1:-}" != --for ] || { reason="for $2" && shift 2; }
    for package in "$@"; do
        dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'install ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} = 0 ] && return
    advice="packages are missing $reason. On Debian, run as root: apt-get install ${missing[*]}"
    [ "$may_install" = yes ] || fail "$advice"
    command -v apt-get >/dev/null || fail "$advice"
    [ "$(id -u)" = 0 ] || command -v sudo >/dev/null || fail "$advice"
    say "installing as root, $reason: ${missing[*]}"
    as_root apt-get update -qq || fail "$advice"
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null ||
        fail "$advice"
}

# prebuilt TOOL VERSION
# Installs $cache/TOOL-VERSION/bin/TOOL from conda-forge, if this machine has micromamba. Compiling it takes minutes.
prebuilt() {
    command -v micromamba >/dev/null &&
        micromamba create --yes --quiet --prefix "$cache/$1-$2" --override-channels --channel conda-forge "$1=$2"
}

# has_program PROGRAM PACKAGE VERSION
# Puts that version on the PATH if it can, and otherwise looks for the program of this machine.
has_program() {
    if [ -x "$cache/$2-$3/bin/$1" ] || prebuilt "$2" "$3"; then PATH=$cache/$2-$3/bin:$PATH; fi
    command -v "$1" >/dev/null
}

has_helm() { has_program helm kubernetes-helm 4.2.0; }

# has_version LEAST PROGRAM
# Whether the first number that the program prints for --version is at least that.
has_version() {
    [[ $("$2" --version 2>/dev/null) =~ [0-9]+(\.[0-9]+)+ ]] &&
        printf '%s\n' "$1" "${BASH_REMATCH[0]}" | sort --version-sort --check=quiet
}

# need_version LEAST PROGRAM CONDA-PACKAGE WEBSITE
# Debian's packages of these programs are too old.
need_version() {
    has_version "$1" "$2" || { has_program "$2" "$3" "$1" && has_version "$1" "$2"; } ||
        fail "this needs $2 $1 or later; install it from $4"
}

need_node() { need_version 26 node nodejs https://nodejs.org; }
need_java() { need_version 25 javac openjdk https://adoptium.net; }
need_maven() {
    need_java
    need_version 3.10 mvn maven https://maven.apache.org
}

# The tools in Python get exactly this version. The package lz4, which kafka-python needs, has no build for 3.15.
python_version=$(<"$root/.python-version")

# From the root, because pyenv looks for .python-version there.
own_python() (cd "$root" && "python$python_version" "$@")

need_python() {
    own_python -c 'import ensurepip' 2>/dev/null && return
    { has_program "python$python_version" python "$python_version" && own_python -c 'import ensurepip'; } ||
        fail "this needs Python $python_version with its module venv; install it from https://www.python.org"
}

# create_venv ABSOLUTE-DIRECTORY
create_venv() {
    need_python
    own_python -m venv "$1"
}

helix_version() { sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml"; }

need_cargo() {
    command -v cargo >/dev/null || fail "cargo is missing; install Rust from https://rustup.rs"
}

# These two print the missing build dependencies of the broker and of the load generator.
missing_for_server() {
    command -v cc >/dev/null || echo gcc libc6-dev
}
missing_for_workload() {
    missing_for_server
    command -v g++ >/dev/null || echo g++
    command -v make >/dev/null || echo make
    [ -e /usr/include/zlib.h ] || echo zlib1g-dev
}

# shellcheck disable=SC2046 # one word for each package
need_server_build() {
    need_cargo
    need_packages --for "compiling the broker" $(missing_for_server)
}
# shellcheck disable=SC2046 # one word for each package
need_workload_build() {
    need_cargo
    need_packages --for "compiling librdkafka" $(missing_for_workload)
}

# The memory and swap that new processes can get, within the limit of a container.
available_mb() {
    local group
    group=$(sed -n 's/^0:://p' /proc/self/cgroup)
    {
        awk '/^(MemAvailable|SwapFree):/ { kib += $2 } END { printf "%.0f\n", kib * 1024 }' /proc/meminfo
        cat /sys/fs/cgroup/{memory.max,"$group/memory.max",memory/memory.limit_in_bytes} || true
    } | awk '/^[0-9]+$/ && (least == "" || $1 < least) { least = $1 } END { if (least != "") printf "%.0f", least / 1e6 }'
} 2>/dev/null

# Lets rustc's allocator use huge pages, if there is memory to spare. It then takes a sixth less time, and a fifth more memory.
speed_up_rustc() {
    local free_mb
    free_mb=$(available_mb)
    [ "${free_mb:-0}" -lt 14000 ] || export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}
}

release_server=$target/release/helix-server
quick_server=$target/quick/debug/helix-server

# announce_build PROGRAM MINUTES MEMORY-MB [ADVICE]
# Says what the build costs, unless the program is newer than its sources. docs/development.md has the measurements.
announce_build() {
    local program=$1 minutes=$2 needed_mb=$3 advice=${4:-} free_mb
    if [ -x "$program" ] && [ -z "$(find "$root"/Cargo.* "$root"/helix-{{server,raft,wal}/src,server/crates} -newer "$program")" ]; then
        return
    fi
    echo "Building the broker. The first build takes about $minutes minutes on 2 cores, and up to $needed_mb MB of memory."
    [ -z "$advice" ] || echo "$advice"
    free_mb=$(available_mb)
    if [ -z "$free_mb" ]; then
        echo "warning: the available memory is unknown. If the compiler is killed, it had too little."
    elif [ "$free_mb" -lt "$needed_mb" ]; then
        echo "warning: only $free_mb MB of memory are available, so the compiler may be killed (SIGKILL)."
        echo "Free some memory or add swap, or build a package on a larger machine with scripts/package."
    fi
} >&2

# Sets server to the broker that users get, built if needed.
build_server() {
    server=${HELIX_SERVER_BIN:-$release_server}
    if [ -z "${HELIX_SERVER_BIN:-}" ]; then
        need_server_build
        announce_build "$server" 22 4700 "With --quick, scripts/run and scripts/cluster start need less than half of it."
        (cd "$root" && cargo build --release --package helix-server --bin helix-server)
    fi
    [ -x "$server" ] || fail "there is no $server"
}

# Sets workload to the load generator for measurements, built if needed.
build_workload() {
    workload=${HELIX_WORKLOAD_BIN:-$target/release/helix-workload}
    if [ -z "${HELIX_WORKLOAD_BIN:-}" ]; then
        need_workload_build
        (cd "$root" && cargo build --release --package helix-workload --bin helix-workload)
    fi
    [ -x "$workload" ] || fail "there is no $workload"
}

# All checks pass this to cargo, so that they share their dependencies.
test_profile=--config=$root/scripts/test.d/profile.toml

cargo_test() (cd "$root" && cargo test "$test_profile" --workspace --locked "$@")

# With an example, cargo gives the dependencies the features that they have in the tests.
cargo_build() (cd "$root" && cargo build "$test_profile" --workspace --locked --examples "$@")

# Makes a build behave like the release build: without assertions, and so without the planted bugs.
without_assertions=()
for package in helix-raft helix-wal "${server_packages[@]}"; do
    without_assertions+=("--config=profile.dev.package.$package."{debug-assertions,overflow-checks}"=false")
done
unset package

# Below this level, the log fills its buffers byte by byte.
optimised_wal=--config=profile.dev.package.helix-wal.opt-level=2

# Sets server to a complete broker that is mostly unoptimised, built if needed. It has the dependencies of the tests.
build_quick_server() {
    [ -z "${HELIX_SERVER_BIN:-}" ] || { build_server && return; }
    server=$quick_server
    need_server_build
    announce_build "$server" 8 3000
    # Incremental state would cost memory.
    CARGO_INCREMENTAL=0 CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$target/quick \
        cargo_build --bin helix-server "${without_assertions[@]}" "$optimised_wal"
    [ -x "$server" ] || fail "there is no $server"
    echo "This is the quick build, $server. It is complete, but slow: don't use it for measurements or in production." >&2
    echo "For the optimised build, leave out --quick. Both use the same data." >&2
}

gate_programs=$target/optimised/debug

# optimised FUNCTION CARGO-ARGUMENT...
# Builds as for the gates: with assertions, and with the dependencies of the tests. The programs go to a directory of
# their own, so that no debug build replaces them.
optimised() {
    # With fewer units than modules, rustc merges them by size, and a small edit changes most of them. A single build is
    # quicker with few units.
    local units=8192 package settings=()
    [ "${CARGO_INCREMENTAL:-}" != 0 ] || units=4
    for package in "${server_packages[@]}"; do
        settings+=("--config=profile.dev.package.$package."{opt-level=1,codegen-units="$units"})
    done
    speed_up_rustc
    CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$target/optimised "$@" \
        "$optimised_wal" --config=profile.dev.package.helix-wal.codegen-units=$units "${settings[@]}"
}

# Sets server and HELIX_SERVER_BIN to the broker that all gates share, built if needed.
build_gate_server() {
    server=${HELIX_SERVER_BIN:-$gate_programs/helix-server}
    if [ -z "${HELIX_SERVER_BIN:-}" ]; then
        need_server_build
        optimised cargo_build --bin helix-server
    fi
    [ -x "$server" ] || fail "there is no $server"
    export HELIX_SERVER_BIN=$server
}

# The same for workload and HELIX_WORKLOAD_BIN. It is the load generator of the tests.
build_gate_workload() {
    workload=${HELIX_WORKLOAD_BIN:-$target/debug/helix-workload}
    if [ -z "${HELIX_WORKLOAD_BIN:-}" ]; then
        need_workload_build
        cargo_build --bin helix-workload
    fi
    [ -x "$workload" ] || fail "there is no $workload"
    export HELIX_WORKLOAD_BIN=$workload
}

short_simulator() { optimised cargo_test --test simulate --no-run "$@"; }

# Cargo also builds the broker for each test. With LTO in the profile, it would optimise everything a second time for that.
long_simulator() {
    RUSTFLAGS="${RUSTFLAGS:-} -C embed-bitcode=yes" RUSTC_WORKSPACE_WRAPPER=$root/scripts/simulate.d/rustc \
        cargo rustc --locked --profile simulate --package helix-server --test simulate "$@" -- -C lto=thin
}

# build_simulator short|long
# Sets simulator to the program that runs simulated schedules, built if needed. For short runs it shares the library
# with the broker of the gates.
build_simulator() {
    need_server_build
    speed_up_rustc
    simulator=$(cd "$root" && "$1_simulator" --message-format json-render-diagnostics |
        sed -n 's/.*"executable":"\([^"]*\/simulate-[^"/]*\)".*/\1/p')
    [ -x "$simulator" ] || fail "the simulator was not built"
    # The next schedule needs the memory of the last one, so the allocator keeps it.
    export MIMALLOC_PURGE_DELAY=-1
}

# Sets kafka_libs to Apache Kafka's published artifacts: its clients, and a broker to compare with.
need_kafka() {
    kafka_libs=$cache/kafka-$kafka_version
    need_java
    [ -e "$kafka_libs/complete" ] && return
    need_maven
    say "fetching Apache Kafka $kafka_version from Maven"
    mkdir -p "$kafka_libs"
    sed "s/@version@/$kafka_version/" "$root/scripts/clients.d/kafka.pom.xml" >"$kafka_libs/pom.xml"
    (cd "$kafka_libs" && mvn -q -B dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=.)
    touch "$kafka_libs/complete"
}
