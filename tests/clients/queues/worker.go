// Command worker is a member of a share group on franz-go. tests/lab/queues/workers.py describes its arguments, jobs and output.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

var verdicts = map[string]kgo.AckStatus{"ACCEPT": kgo.AckAccept, "RELEASE": kgo.AckRelease, "REJECT": kgo.AckReject}

// outcomes collects the errors of each partition, because the client may split one poll's acknowledgements over several requests.
type outcomes struct {
	sync.Mutex
	errors map[int32]error
}

func (o *outcomes) add(_ *kgo.Client, results kgo.ShareAckResults) {
	o.Lock()
	defer o.Unlock()
	for _, result := range results {
		o.errors[result.Partition] = errors.Join(o.errors[result.Partition], result.Err)
	}
}

func (o *outcomes) take() (taken map[int32]error) {
	o.Lock()
	defer o.Unlock()
	taken, o.errors = o.errors, map[int32]error{}
	return taken
}

func main() {
	results := &outcomes{errors: map[int32]error{}}
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ShareGroup(os.Args[2]),
		kgo.ConsumeTopics(os.Args[3]), kgo.ShareAckCallback(results.add), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.MetadataMinAge(250*time.Millisecond))
	must(err)
	for {
		work(client, results)
	}
}

func work(client *kgo.Client, results *outcomes) {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
		say("idle")
	} else if err != nil {
		say("error", strconv.Quote(err.Error()))
	}
	records := fetches.Records()
	if len(records) == 0 {
		return
	}
	var longest time.Duration
	for _, record := range records {
		say("lent", record.Partition, record.Offset, record.DeliveryCount(), string(record.Value))
		_, duration := step(record)
		longest = max(longest, duration)
	}
	time.Sleep(longest)
	say("acknowledging")
	for _, record := range records {
		verdict, _ := step(record)
		record.Ack(verdict)
	}
	must(client.FlushAcks(context.Background()))
	for partition, err := range results.take() {
		if err == nil {
			say("confirmed", partition)
		} else {
			say("error", strconv.Quote(err.Error()))
		}
	}
}

func step(record *kgo.Record) (kgo.AckStatus, time.Duration) {
	verdict, milliseconds, _ := strings.Cut(strings.Split(string(record.Value), ",")[min(record.DeliveryCount(), 2)], ":")
	duration, err := time.ParseDuration(milliseconds + "ms")
	must(err)
	return verdicts[verdict], duration
}

func say(words ...any) {
	var now unix.Timespec
	must(unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	fmt.Println(append([]any{now.Nano()}, words...)...)
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
