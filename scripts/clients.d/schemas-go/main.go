// franz-go's pkg/sr. It sends Protobuf as text, and decodes with the text that it gets. See ../schemas.sh.
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"
	"path/filepath"
	"reflect"

	"github.com/bufbuild/protocompile"
	"github.com/linkedin/goavro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func both[A, B any](a A, b B, err error) (A, B) {
	check(err)
	return a, b
}

func compile(text string) protoreflect.FileDescriptor {
	source := protocompile.SourceAccessorFromMap(map[string]string{"order.proto": text})
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: source})}
	return must(compiler.Compile(ctx, "order.proto"))[0]
}

func write(client *sr.Client, topic string, schema sr.Schema, payload []byte) []byte {
	var path []int
	switch schema.Type {
	case sr.TypeAvro:
		codec := must(goavro.NewCodec(schema.Schema))
		order, _ := both(codec.NativeFromTextual(payload))
		payload = must(codec.BinaryFromNative(nil, order))
	case sr.TypeProtobuf:
		order := dynamicpb.NewMessage(compile(schema.Schema).Messages().Get(0))
		check(protojson.Unmarshal(payload, order))
		path, payload = []int{0}, must(proto.Marshal(order))
	}
	id := must(client.CreateSchema(ctx, topic+"-value", schema)).ID
	return append(must(new(sr.ConfluentHeader).AppendEncode(nil, id, path)), payload...)
}

func read(client *sr.Client, record []byte) []byte {
	header := new(sr.ConfluentHeader)
	id, payload := both(header.DecodeID(record))
	switch schema := must(client.SchemaByID(ctx, id)); schema.Type {
	case sr.TypeAvro:
		codec := must(goavro.NewCodec(schema.Schema))
		order, _ := both(codec.NativeFromBinary(payload))
		return must(codec.TextualFromNative(nil, order))
	case sr.TypeProtobuf:
		path, payload := both(header.DecodeIndex(payload, 1))
		order := dynamicpb.NewMessage(compile(schema.Schema).Messages().Get(path[0]))
		check(proto.Unmarshal(payload, order))
		return must(protojson.Marshal(order))
	}
	return payload
}

func main() {
	// The descriptors that generated code would have in the other languages.
	if os.Args[1] == "compile" {
		file := compile(string(must(io.ReadAll(os.Stdin))))
		files := []*descriptorpb.FileDescriptorProto{protodesc.ToFileDescriptorProto(file.Imports().Get(0)), protodesc.ToFileDescriptorProto(file)}
		must(os.Stdout.Write(must(proto.Marshal(&descriptorpb.FileDescriptorSet{File: files}))))
		return
	}
	client, topic, file, order := must(sr.NewClient(sr.URLs(os.Args[2]))), os.Args[3], os.Args[4], []byte(os.Args[5])
	if os.Args[1] == "write" {
		kind := map[string]sr.SchemaType{".avsc": sr.TypeAvro, ".json": sr.TypeJSON, ".proto": sr.TypeProtobuf}[filepath.Ext(file)]
		must(os.Stdout.Write(write(client, topic, sr.Schema{Type: kind, Schema: string(must(os.ReadFile(file)))}, order)))
		return
	}
	var found, wanted any
	check(json.Unmarshal(read(client, must(io.ReadAll(os.Stdin))), &found))
	check(json.Unmarshal(order, &wanted))
	if !reflect.DeepEqual(found, wanted) {
		log.Fatalf("%v instead of %v", found, wanted)
	}
}
