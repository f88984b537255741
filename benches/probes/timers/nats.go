package main

import (
	"time"

	"github.com/nats-io/nats.go"
)

// jetStream keeps one subject for each key. The schedules and their target are subjects of one stream.
type jetStream struct{ nats.JetStreamContext }

func connectNats(servers string) system {
	onError := nats.PublishAsyncErrHandler(func(_ nats.JetStream, _ *nats.Msg, err error) { check(err) })
	return jetStream{must(must(nats.Connect(servers)).JetStream(onError))}
}

func (j jetStream) write(schedule, target, key string, due time.Time, value []byte) {
	message := nats.NewMsg(schedule + "." + key)
	message.Data = value
	// A message without a schedule stops the one of its subject.
	if value != nil {
		message.Header.Set("Nats-Schedule", "@at "+due.UTC().Format(time.RFC3339Nano))
		message.Header.Set("Nats-Schedule-Target", target)
	}
	must(j.PublishMsgAsync(message, nats.StallWait(time.Minute)))
}

func (j jetStream) flush() { <-j.PublishAsyncComplete() }

func (j jetStream) watch(target string, arrived func([]byte)) {
	subscription := must(j.Subscribe(target, func(message *nats.Msg) { arrived(message.Data) }, nats.OrderedConsumer()))
	check(subscription.SetPendingLimits(-1, -1))
}
