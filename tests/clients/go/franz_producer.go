package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

type franzProducer struct {
	client *kgo.Client
	out    *results
}

func (p *franzProducer) open(bootstrap []string, r request, out *results) (err error) {
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap...), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if r.Acks == "1" {
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()))
	}
	if !r.Idempotent {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	if r.TransactionalID != "" {
		options = append(options, kgo.TransactionalID(r.TransactionalID))
	}
	p.out = out
	p.client, err = kgo.NewClient(options...)
	return err
}

func (p *franzProducer) send(one addressed) {
	record := &kgo.Record{Topic: one.Topic, Partition: one.Partition, Value: []byte(one.Value)}
	p.client.Produce(context.Background(), record, func(stored *kgo.Record, err error) {
		p.out.report(one.Value, answer{"offset": stored.Offset}, err)
	})
}

func (p *franzProducer) begin() error { return p.client.BeginTransaction() }

func (p *franzProducer) commit() error {
	return p.client.EndTransaction(context.Background(), kgo.TryCommit)
}

func (p *franzProducer) abort() error {
	return p.client.EndTransaction(context.Background(), kgo.TryAbort)
}

func (p *franzProducer) close() {
	if p.client != nil {
		p.client.Close()
	}
}
