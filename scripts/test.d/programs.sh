#!/usr/bin/env bash
# Sourced by scripts/test and scripts/planted: builds the Rust test programs, and starts them directly. Cargo would run them
# in turn, and check the whole build before each.

# build_tests CARGO-ARGUMENT...
# Prints "PACKAGE/NAME PATH" for each test program, unless its Cargo.toml says `test = false`. PACKAGE is the package's folder.
build_tests() {
    local artifact='"manifest_path":"[^"]*/(helix-[a-z]+(/crates/[a-z]+)?)/Cargo.toml".*"name":"([^"]+)".*"test":true},"profile"'
    artifact+='.*"test":true},"features".*"executable":"([^"]+)"'
    cargo_test --no-run --message-format json-render-diagnostics "$@" | sed -En "s|.*$artifact.*|\1/\3 \4|p" | sort
}

# Prints cargo's arguments for all tests that link a library: those of a plain `cargo test`, except the unit tests.
integration_tests() {
    echo --bins
    cargo metadata --manifest-path "${root:?}/Cargo.toml" --no-deps --format-version 1 |
        grep -oE '"kind":\["test"\][^}]*"test":true' | sed -E 's/.*"name":"([^"]+)".*/--test=\1/' | sort -u
}

# Sets optimised_programs: the integration tests, with the libraries of the gates' broker.
need_optimised_programs() {
    local selection
    [ -z "${optimised_programs:-}" ] || return 0
    need_workload_build
    mapfile -t selection < <(integration_tests)
    optimised_programs=$(optimised build_tests "${selection[@]}")
    [[ $optimised_programs == *helix-server/simulation* ]] || fail "cargo names no integration tests"
}

# Sets test_programs: "PACKAGE/NAME PATH" for each. With integration_build=optimised, only the unit tests are a debug
# build. That saves compiling the broker again, if the gates need it anyway.
need_test_programs() {
    [ -z "${test_programs:-}" ] || return 0
    need_workload_build
    if [ "${integration_build:-}" = optimised ]; then
        need_optimised_programs
        test_programs=$(build_tests --lib)
        [ -n "$test_programs" ] || fail "cargo names no unit tests"
        test_programs=$(sort <<<"$test_programs"$'\n'"$optimised_programs")
        test_binaries=${gate_programs:?}
    else
        test_programs=$(build_tests)
        [ -n "$test_programs" ] || fail "cargo names no test programs"
        test_binaries=${target:?}/debug
    fi
    export HELIX_WORKLOAD_BIN=${HELIX_WORKLOAD_BIN:-$test_binaries/helix-workload}
}

# test_program PACKAGE/NAME [ARGUMENT...]
test_program() {
    local path
    path=$(sed -n "s|^$1 ||p" <<<"$test_programs")
    [ -x "$path" ] || fail "there is no test program $1"
    (cd "$root/${1%/*}" && HELIX_SERVER_BIN=${HELIX_SERVER_BIN:-$test_binaries/helix-server} "$path" "${@:2}")
}
