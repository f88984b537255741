// This driver uses franz-go's package sr. The arguments are the registry's URL and a broker. lab/schemas/shop.py describes the requests.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const idHeader = "__value_schema_id"

var (
	ctx     = context.Background()
	framing sr.ConfluentHeader
)

type file struct{ Name, Text string }

type request struct {
	Op, Topic, Text string
	Format          sr.SchemaType
	Imports         []file
	Value           json.RawMessage
	Header          bool
	Count           int
}

type answer struct {
	Ok     bool              `json:"ok"`
	Error  string            `json:"error"`
	Values []json.RawMessage `json:"values"`
	IDs    []int             `json:"ids"`
}

// check ends the current request with the error, which serve reports.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// imports fetches all the schemas that a schema needs, dependencies first.
func imports(registry *sr.Client, schema sr.Schema) (files []file) {
	for _, reference := range schema.References {
		found := must(registry.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema
		files = append(append(files, imports(registry, found)...), file{reference.Name, found.Schema})
	}
	return files
}

func write(registry *sr.Client, r request) {
	var earlier []sr.SchemaReference
	var created sr.SubjectSchema
	for _, one := range append(r.Imports, file{r.Topic + "-value", r.Text}) {
		var references []sr.SchemaReference
		for _, reference := range earlier {
			if strings.Contains(one.Text, reference.Name) {
				references = append(references, reference)
			}
		}
		created = must(registry.CreateSchema(ctx, one.Name, sr.Schema{Schema: one.Text, Type: r.Format, References: references}))
		earlier = append(earlier, sr.SchemaReference{Name: one.Name, Subject: one.Name, Version: created.Version})
	}
	index, payload := codecs[r.Format](r.Imports, r.Text).encode(r.Value)
	record := &kgo.Record{Topic: r.Topic, Value: payload}
	if r.Header {
		record.Headers = []kgo.RecordHeader{{Key: idHeader, Value: must(framing.AppendEncodeGUID(nil, created.GUID, index))}}
	} else {
		record.Value = append(must(framing.AppendEncode(nil, created.ID, index)), payload...)
	}
	producer := must(kgo.NewClient(kgo.SeedBrokers(os.Args[2])))
	defer producer.Close()
	check(producer.ProduceSync(ctx, record).FirstErr())
}

func decode(registry *sr.Client, record *kgo.Record) (int, json.RawMessage) {
	framed := record.Value
	for _, header := range record.Headers {
		if header.Key == idHeader {
			framed = append(append([]byte{}, header.Value...), record.Value...)
		}
	}
	id, guid, payload, err := framing.DecodeIDOrGUID(framed)
	check(err)
	var schema sr.Schema
	if guid == "" {
		schema = must(registry.SchemaByID(ctx, id))
	} else {
		schema = must(registry.SchemaByGUID(ctx, guid)).Schema
		id = must(registry.LookupSchema(ctx, record.Topic+"-value", schema)).ID
	}
	return id, codecs[schema.Type](imports(registry, schema), schema.Schema).decode(payload)
}

func read(registry *sr.Client, r request) (a answer) {
	consumer := must(kgo.NewClient(kgo.SeedBrokers(os.Args[2]), kgo.ConsumeTopics(r.Topic)))
	defer consumer.Close()
	for len(a.Values) < r.Count {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			id, value := decode(registry, record)
			a.IDs, a.Values = append(a.IDs, id), append(a.Values, value)
		}
	}
	return a
}

func serve(r request) (a answer) {
	defer func() {
		if failure := recover(); failure != nil {
			a = answer{Error: fmt.Sprint(failure)}
		}
	}()
	registry := must(sr.NewClient(sr.URLs(os.Args[1])))
	if r.Op == "write" {
		write(registry, r)
	} else {
		a = read(registry, r)
	}
	a.Ok = true
	return a
}

func main() {
	for requests := json.NewDecoder(os.Stdin); requests.More(); {
		var r request
		check(requests.Decode(&r))
		check(json.NewEncoder(os.Stdout).Encode(serve(r)))
	}
}
