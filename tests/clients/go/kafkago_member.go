package main

import (
	"context"
	"errors"
	"time"

	"github.com/segmentio/kafka-go"
)

// kafkaGoMember uses a ConsumerGroup, and a Reader for each of its partitions. A Reader with a GroupID consists of the same
// parts, but does not tell the application which partitions it owns.
type kafkaGoMember struct {
	reading kafka.ReaderConfig
	group   *kafka.ConsumerGroup
	log     *eventLog
	done    chan struct{}
}

func joinKafkaGo(bootstrap []string, r request) (member, error) {
	log, err := openLog(r)
	if err != nil {
		return nil, err
	}
	balancer := map[string]kafka.GroupBalancer{"range": kafka.RangeGroupBalancer{}, "roundrobin": kafka.RoundRobinGroupBalancer{}}
	joining := kafka.ConsumerGroupConfig{ID: r.Group, Brokers: bootstrap, Topics: []string{r.Topic},
		GroupBalancers: []kafka.GroupBalancer{balancer[r.Assignor]}}
	reading := kafka.ReaderConfig{Brokers: bootstrap, Topic: r.Topic}
	if r.Session != nil {
		joining.SessionTimeout = time.Duration(*r.Session) * time.Millisecond
		joining.HeartbeatInterval = 500 * time.Millisecond
		// This is also the deadline of the response, so it cannot be as short as in the other libraries.
		reading.MaxWait = time.Second
	}
	if r.Committed {
		reading.IsolationLevel = kafka.ReadCommitted
	}
	group, err := kafka.NewConsumerGroup(joining)
	if err != nil {
		return nil, err
	}
	m := &kafkaGoMember{reading, group, log, make(chan struct{})}
	go m.run()
	return m, nil
}

func (m *kafkaGoMember) leave() error {
	err := m.group.Close()
	<-m.done
	m.log.say("left", answer{})
	return err
}

func (m *kafkaGoMember) run() {
	defer close(m.done)
	for {
		generation, err := m.group.Next(context.Background())
		if errors.Is(err, kafka.ErrGroupClosed) {
			return
		}
		if err != nil {
			m.log.failed("error", err)
			continue
		}
		for _, assignment := range generation.Assignments[m.reading.Topic] {
			generation.Start(func(ctx context.Context) { m.own(ctx, generation, assignment) })
		}
	}
}

// own reads and commits one partition until the generation ends. A refused offset stays due.
func (m *kafkaGoMember) own(ctx context.Context, generation *kafka.Generation, assignment kafka.PartitionAssignment) {
	config := m.reading
	config.Partition = assignment.ID
	reader := kafka.NewReader(config)
	defer reader.Close()
	if err := reader.SetOffset(assignment.Offset); err != nil {
		m.log.failed("error", err)
		return
	}
	owned := []int32{int32(assignment.ID)}
	m.log.changed("assigned", owned, generation.ID, generation.MemberID)
	for next, committed := assignment.Offset, assignment.Offset; ctx.Err() == nil; {
		next = m.poll(reader, next)
		if next != committed && m.commit(generation, assignment.ID, next) {
			committed = next
		}
	}
	m.log.changed("revoked", owned, generation.ID, generation.MemberID)
}

// poll takes the records that arrive within a short time, and returns the offset to commit.
func (m *kafkaGoMember) poll(reader *kafka.Reader, next int64) int64 {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	for ctx.Err() == nil {
		message, err := reader.FetchMessage(ctx)
		if err == nil && m.log.take(kafkaGoRecord(message)) {
			next = message.Offset + 1
		}
		if err != nil && err != ctx.Err() {
			m.log.failed("error", err)
		}
	}
	return next
}

func (m *kafkaGoMember) commit(generation *kafka.Generation, partition int, next int64) bool {
	m.log.say("committing", answer{})
	if err := generation.CommitOffsets(map[string]map[int]int64{m.reading.Topic: {partition: next}}); err != nil {
		m.log.failed("refused", err)
		return false
	}
	m.log.committed(map[int32]int64{int32(partition): next})
	return true
}

func kafkaGoRecord(message kafka.Message) record {
	millis := message.Time.UnixMilli()
	r := record{Partition: int32(message.Partition), Offset: message.Offset, Time: &millis, Key: message.Key, Value: message.Value}
	for _, h := range message.Headers {
		r.Headers = append(r.Headers, header{h.Key, h.Value})
	}
	return r
}
