package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type ottla struct{ client *kgo.Client }

func connectOttla(servers string) system {
	return ottla{must(kgo.NewClient(kgo.SeedBrokers(strings.Split(servers, ",")...), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics()))}
}

func (o ottla) write(schedule, _, key string, due time.Time, value []byte) {
	record := &kgo.Record{Topic: schedule, Key: []byte(key), Value: value}
	if value != nil {
		// The header has whole milliseconds, and must not be earlier than the time in the value.
		millis := due.Add(time.Millisecond - time.Microsecond).UnixMilli()
		record.Headers = []kgo.RecordHeader{{Key: "deliver-at", Value: strconv.AppendInt(nil, millis, 10)}}
	}
	o.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
}

func (o ottla) flush() { check(o.client.Flush(context.Background())) }

// Each target is new, so its start is its end.
func (o ottla) watch(target string, arrived func([]byte)) {
	o.client.AddConsumeTopics(target)
	go func() {
		for {
			o.client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { arrived(record.Value) })
		}
	}()
	time.Sleep(500 * time.Millisecond)
}
