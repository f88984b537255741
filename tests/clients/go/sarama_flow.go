package main

import (
	"context"
	"errors"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/sasl"
)

// saramaScram is the SCRAM conversation, which Sarama leaves to its user: here it is that of franz-go.
type saramaScram struct {
	mechanism sasl.Mechanism
	session   sasl.Session
	first     []byte
	done      bool
}

func (s *saramaScram) Begin(_, _, _ string) (err error) {
	s.session, s.first, err = s.mechanism.Authenticate(context.Background(), "")
	return err
}

func (s *saramaScram) Step(challenge string) (string, error) {
	if challenge == "" {
		return string(s.first), nil
	}
	done, response, err := s.session.Challenge([]byte(challenge))
	s.done = done
	return string(response), err
}

func (s *saramaScram) Done() bool { return s.done }

type saramaToken string

func (t saramaToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

func saramaFlowConfig(f *flow) *sarama.Config {
	config := saramaConfig(sarama.MaxVersion)
	config.Net.TLS.Enable, config.Net.TLS.Config = f.tls != nil, f.tls
	config.Net.SASL.Enable, config.Net.SASL.Mechanism = f.Login.Mechanism != "", sarama.SASLMechanism(f.Login.Mechanism)
	config.Net.SASL.User, config.Net.SASL.Password = f.Login.User, f.Login.Password
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{mechanism: f.Login.sasl()} }
	config.Net.SASL.TokenProvider = saramaToken(f.Login.Token)
	return config
}

func saramaWrite(f *flow) error {
	config := saramaFlowConfig(f)
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Net.MaxOpenRequests = true, sarama.WaitForAll, 1
	producer, err := sarama.NewSyncProducer(f.brokers, config)
	if err != nil {
		return err
	}
	defer producer.Close()
	return f.bursts(func(burst []outgoing) error {
		messages := []*sarama.ProducerMessage{}
		for _, one := range burst {
			messages = append(messages, &sarama.ProducerMessage{Topic: f.Topic, Partition: one.partition, Value: sarama.ByteEncoder(one.value)})
		}
		err := producer.SendMessages(messages)
		// The text of the list is only its length.
		if each, is := errors.AsType[sarama.ProducerErrors](err); is {
			return each[0]
		}
		return err
	})
}

type saramaReader struct{ *flow }

func (saramaReader) Setup(sarama.ConsumerGroupSession) error { return nil }

func (saramaReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r saramaReader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		r.took(message.Partition, message.Offset, message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}

func saramaRead(f *flow) error {
	config := saramaFlowConfig(f)
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	group, err := sarama.NewConsumerGroup(f.brokers, f.Group, config)
	if err != nil {
		return err
	}
	defer group.Close()
	go func() {
		for err := range group.Errors() {
			f.say("error", answer{"text": err.Error()})
		}
	}()
	for f.stopped.Err() == nil {
		if err := group.Consume(f.stopped, []string{f.Topic}, saramaReader{f}); err != nil && !errors.Is(err, context.Canceled) {
			return err
		}
	}
	return nil
}
