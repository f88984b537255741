package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafkaGoProducer has neither idempotence nor transactions, because kafka-go's Writer has none.
type kafkaGoProducer struct {
	writer kafka.Writer
	out    *results
}

func (p *kafkaGoProducer) open(bootstrap []string, r request, out *results) error {
	if r.Idempotent {
		return errUnsupported
	}
	p.out = out
	p.writer.Addr = kafka.TCP(bootstrap...)
	p.writer.Balancer = kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.Partition })
	p.writer.RequiredAcks = map[string]kafka.RequiredAcks{"1": kafka.RequireOne, "all": kafka.RequireAll}[r.Acks]
	p.writer.Async = true
	p.writer.Completion = func(messages []kafka.Message, err error) {
		for _, message := range messages {
			out.report(string(message.Value), answer{"offset": message.Offset}, err)
		}
	}
	return nil
}

func (p *kafkaGoProducer) send(one addressed) {
	message := kafka.Message{Topic: one.Topic, Partition: int(one.Partition), Value: []byte(one.Value)}
	if err := p.writer.WriteMessages(context.Background(), message); err != nil {
		p.out.report(one.Value, nil, err)
	}
}

func (p *kafkaGoProducer) begin() error { return errUnsupported }

func (p *kafkaGoProducer) commit() error { return errUnsupported }

func (p *kafkaGoProducer) abort() error { return errUnsupported }

func (p *kafkaGoProducer) close() { _ = p.writer.Close() }

// produceWithKafkaGo writes the keys, values and headers of a record file, and waits for all replicas.
func produceWithKafkaGo(bootstrap []string, r request) error {
	records, err := load(r.File)
	if err != nil {
		return err
	}
	var messages []kafka.Message
	for _, record := range records {
		message := kafka.Message{Key: record.Key, Value: record.Value}
		for _, h := range record.Headers {
			message.Headers = append(message.Headers, kafka.Header{Key: h.key, Value: h.value})
		}
		messages = append(messages, message)
	}
	writer := kafka.Writer{Addr: kafka.TCP(bootstrap...), Topic: r.Topic, RequiredAcks: kafka.RequireAll, BatchTimeout: time.Millisecond}
	writer.Balancer = kafka.BalancerFunc(func(kafka.Message, ...int) int { return int(r.Partition) })
	defer writer.Close()
	return writer.WriteMessages(context.Background(), messages...)
}
