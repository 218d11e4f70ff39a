# The serializers of three languages use the built-in registry, each on another node. Sourced by scripts/clients.
# shellcheck shell=bash disable=SC2154
#
# PROGRAM write|read URL TOPIC SCHEMA_FILE JSON prints an encoded value, or checks the one on its standard input.
# kcat takes the values through topics that validate schema ids.

languages=(python javascript go)

registry_url() { echo "http://127.0.0.1:$((${ports:-9090} / 10 + 40))$(($1 + 1))"; }

prepare_serializer() {
    case ${languages[$1]} in
        python) prepare_python schemas-python ;;
        javascript) prepare_node schemas-javascript ;;
        go) prepare_go schemas-go ;;
    esac >&2
}

order_of() { echo "{\"item\":\"é${languages[$1]}\",\"count\":$(($1 + 1)),\"labels\":{\"a\":\"b\"}}"; }

# write_order TOPIC FILE WRITER
write_order() {
    prepare_serializer "$3"
    "${program[@]}" write "$(registry_url "$3")" "$1" "$2" "$(order_of "$3")" >"$work/value" &&
        kcat -P -b "$bootstrap" -t "$1" -p "$3" "$work/value"
}

# read_order TOPIC FILE WRITER READER
read_order() {
    prepare_serializer "$4"
    kcat -C -q -e -b "$bootstrap" -t "$1" -p "$3" -f %s | "${program[@]}" read "$(registry_url "$4")" "$1" "$2" "$(order_of "$3")"
}

has_one_version() { [ "$("$server" schemas list "$1-value" -b "$bootstrap" --json | grep -c version)" = 1 ]; }

# verdict CHECK COMMAND...
verdict() {
    if "${@:2}" >>"$logs/schemas" 2>&1; then echo "ok $1"; else echo "FAIL $1: see $logs/schemas"; fi | record schemas
}

check_schemas() {
    local ending topic writer reader
    build_gate_server
    for writer in 0 1 2; do prepare_serializer $writer; done
    echo "version confluent-kafka for Python and JavaScript, franz-go, Apache Avro" | record schemas
    cp "$here"/schemas/order.* "$work"
    "${program[@]}" compile <"$work/order.proto" >"$work/order.pb"
    for ending in avsc proto json; do
        topic=$run-$ending
        "$server" topics create "$topic" -b "$bootstrap" --config confluent.value.schema.validation=true >/dev/null
        for writer in 0 1 2; do
            verdict "$ending-from-${languages[writer]}" write_order "$topic" "$work/order.$ending" $writer
            for reader in 0 1 2; do
                verdict "read-$ending-from-${languages[writer]}-to-${languages[reader]}" read_order "$topic" "$work/order.$ending" $writer $reader
            done
        done
        verdict "$ending-one-id" has_one_version "$topic"
    done
    need_java
    need_jars schemas
    verdict avro-verdicts java -cp "$place/libs/*" "$here/schemas/AvroVerdicts.java" "$(registry_url 0)" 10000
    verdict avro-prints java -cp "$place/libs/*" "$here/schemas/AvroPrints.java" "$(registry_url 0)" 1000
}
