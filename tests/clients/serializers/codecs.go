package main

import (
	"encoding/json"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

// A codec converts between JSON and a record's payload, which the package sr leaves to its users.
type codec struct {
	encode func(value []byte) (index []int, payload []byte)
	decode func(afterID []byte) []byte
}

var codecs = map[sr.SchemaType]func([]file, string) codec{sr.TypeAvro: avroCodec, sr.TypeProtobuf: protobufCodec, sr.TypeJSON: jsonCodec}

// withIntegers converts whole numbers, because the Avro library does not write a float64 as an int.
func withIntegers(value any) any {
	switch it := value.(type) {
	case float64:
		if it == float64(int(it)) {
			return int(it)
		}
	case []any:
		for index := range it {
			it[index] = withIntegers(it[index])
		}
	case map[string]any:
		for key := range it {
			it[key] = withIntegers(it[key])
		}
	}
	return value
}

func avroCodec(imports []file, text string) codec {
	var known avro.SchemaCache
	for _, one := range imports {
		must(avro.ParseWithCache(one.Text, "", &known))
	}
	schema := must(avro.ParseWithCache(text, "", &known))
	return codec{
		encode: func(value []byte) ([]int, []byte) {
			var order any
			check(json.Unmarshal(value, &order))
			return nil, must(avro.Marshal(schema, withIntegers(order)))
		},
		decode: func(payload []byte) []byte {
			var order map[string]any
			check(avro.Unmarshal(schema, payload, &order))
			return must(json.Marshal(order))
		},
	}
}

func protobufCodec(imports []file, text string) codec {
	sources := map[string]string{"main.proto": text}
	for _, one := range imports {
		sources[one.Name] = one.Text
	}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(sources)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolver)}
	messages := must(compiler.Compile(ctx, "main.proto"))[0].Messages()
	return codec{
		encode: func(value []byte) ([]int, []byte) {
			order := dynamicpb.NewMessage(messages.ByName("Order"))
			check(protojson.Unmarshal(value, order))
			return []int{order.Descriptor().Index()}, must(proto.Marshal(order))
		},
		decode: func(afterID []byte) []byte {
			index, payload, err := framing.DecodeIndex(afterID, 1)
			check(err)
			order := dynamicpb.NewMessage(messages.Get(index[0]))
			check(proto.Unmarshal(payload, order))
			return must(protojson.Marshal(order))
		},
	}
}

func jsonCodec(imports []file, text string) codec {
	parse := func(text string) any { return must(jsonschema.UnmarshalJSON(strings.NewReader(text))) }
	compiler := jsonschema.NewCompiler()
	for _, one := range append(imports, file{"main.json", text}) {
		check(compiler.AddResource(one.Name, parse(one.Text)))
	}
	schema := must(compiler.Compile("main.json"))
	validated := func(value []byte) []byte {
		check(schema.Validate(parse(string(value))))
		return value
	}
	return codec{encode: func(value []byte) ([]int, []byte) { return nil, validated(value) }, decode: validated}
}
