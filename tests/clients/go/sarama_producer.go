package main

import "github.com/IBM/sarama"

type saramaProducer struct {
	version  sarama.KafkaVersion
	producer sarama.AsyncProducer
}

func (p *saramaProducer) open(bootstrap []string, r request, out *results) error {
	config := sarama.NewConfig()
	config.Version = p.version
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Transaction.ID = r.TransactionalID
	if r.Acks == "all" {
		config.Producer.RequiredAcks = sarama.WaitForAll
	}
	if r.Idempotent {
		config.Producer.Idempotent = true
		// Sarama refuses idempotence with more.
		config.Net.MaxOpenRequests = 1
	}
	producer, err := sarama.NewAsyncProducer(bootstrap, config)
	if err != nil {
		return err
	}
	p.producer = producer
	go func() {
		for stored := range producer.Successes() {
			out.report(stored.Metadata.(string), answer{"offset": stored.Offset}, nil)
		}
	}()
	go func() {
		for failed := range producer.Errors() {
			// Sarama's own control messages can fail too, and have no value.
			if value, isRecord := failed.Msg.Metadata.(string); isRecord {
				out.report(value, nil, failed.Err)
			}
		}
	}()
	return nil
}

func (p *saramaProducer) send(one addressed) {
	p.producer.Input() <- &sarama.ProducerMessage{Topic: one.Topic, Partition: one.Partition,
		Value: sarama.StringEncoder(one.Value), Metadata: one.Value}
}

func (p *saramaProducer) begin() error { return p.producer.BeginTxn() }

func (p *saramaProducer) commit() error { return p.producer.CommitTxn() }

func (p *saramaProducer) abort() error { return p.producer.AbortTxn() }

func (p *saramaProducer) close() {
	if p.producer != nil {
		p.producer.AsyncClose()
	}
}
