package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// franzNotices takes what franz-go logs while it tries again.
type franzNotices struct{ *flow }

func (franzNotices) Level() kgo.LogLevel { return kgo.LogLevelWarn }

func (n franzNotices) Log(_ kgo.LogLevel, message string, pairs ...any) {
	n.say("notice", answer{"text": fmt.Sprint(message, pairs)})
}

func franzOpen(f *flow, options ...kgo.Opt) (*kgo.Client, error) {
	options = append(options, kgo.SeedBrokers(f.brokers...), kgo.WithLogger(franzNotices{f}), kgo.MetadataMinAge(250*time.Millisecond))
	if f.tls != nil {
		options = append(options, kgo.DialTLSConfig(f.tls))
	}
	if mechanism := f.Login.sasl(); mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	return kgo.NewClient(options...)
}

func franzWrite(f *flow) error {
	client, err := franzOpen(f, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	return f.bursts(func(burst []outgoing) error {
		records := []*kgo.Record{}
		for _, one := range burst {
			records = append(records, &kgo.Record{Topic: f.Topic, Partition: one.partition, Value: one.value})
		}
		// A context would not end a batch that has been sent once.
		defer time.AfterFunc(f.patience, client.Close).Stop()
		return client.ProduceSync(context.Background(), records...).FirstErr()
	})
}

func franzRead(f *flow) error {
	client, err := franzOpen(f, kgo.ConsumerGroup(f.Group), kgo.ConsumeTopics(f.Topic), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()
	for f.stopped.Err() == nil {
		fetches := client.PollFetches(f.stopped)
		if err := fetches.Err(); err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) { f.took(record.Partition, record.Offset, record.Value) })
	}
	return nil
}
