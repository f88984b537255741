// Command queue measures a share group. Its arguments are the bootstrap servers, the topic (which also names the group), the number
// of members and the size of a record. Each member is a franz-go client that accepts what it has polled, and then polls again.
//
// Each line of the input is a command and a number of records, and is answered with one line of JSON:
//
//	pace N    write one record every millisecond, and wait until the members have received all of them
//	fill N    stop the members and write a backlog
//	drain N   let the members continue, and wait until they have received the backlog
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// result is the answer to a command.
type result struct {
	Seconds float64 `json:"seconds"`
	// Latencies are the milliseconds from the write of each paced record to its delivery.
	Latencies   []float64 `json:"latencies"`
	Received    int       `json:"received"`
	Redelivered int       `json:"redelivered"`
	// Members holds those that have received a record.
	Members map[int]bool `json:"members"`
}

var (
	origin = time.Now()
	// mutex guards current. The members stop while `fill` holds it.
	mutex   sync.Mutex
	current = result{Members: map[int]bool{}}
)

func main() {
	seeds, topic := kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), os.Args[2]
	members, size := must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))
	for number := range members {
		// A fetch that is sent ahead would hold up the acknowledgements behind it, so a member fetches only when it polls.
		go consume(number, must(kgo.NewClient(seeds, kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), kgo.MaxConcurrentFetches(0),
			kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics(),
			kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
				for _, one := range results {
					check(one.Err)
				}
			}))))
	}
	producer := must(kgo.NewClient(seeds, kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(16384),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())))
	write := func(value []byte) {
		producer.Produce(context.Background(), kgo.SliceRecord(value), func(_ *kgo.Record, err error) { check(err) })
	}
	for {
		var command string
		var count int
		if _, err := fmt.Scan(&command, &count); err != nil {
			return
		}
		began, answer := time.Now(), result{}
		switch command {
		case "pace":
			for number := range count {
				time.Sleep(time.Until(began.Add(time.Duration(number) * time.Millisecond)))
				value := make([]byte, size)
				binary.BigEndian.PutUint64(value, uint64(time.Since(origin)))
				write(value)
			}
			answer = await(count)
		case "fill":
			mutex.Lock()
			value := make([]byte, size)
			for range count {
				write(value)
			}
			check(producer.Flush(context.Background()))
		case "drain":
			mutex.Unlock()
			answer = await(count)
		}
		answer.Seconds = time.Since(began).Seconds()
		check(json.NewEncoder(os.Stdout).Encode(answer))
	}
}

func consume(number int, client *kgo.Client) {
	for {
		fetches := client.PollFetches(context.Background())
		now := time.Since(origin)
		check(fetches.Err())
		mutex.Lock()
		if !fetches.Empty() {
			current.Members[number] = true
		}
		fetches.EachRecord(func(record *kgo.Record) {
			if record.DeliveryCount() > 1 {
				current.Redelivered++
			}
			current.Received++
			if written := time.Duration(binary.BigEndian.Uint64(record.Value)); written != 0 {
				current.Latencies = append(current.Latencies, (now-written).Seconds()*1000)
			}
		})
		mutex.Unlock()
	}
}

func await(count int) result {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(2 * time.Millisecond) {
		mutex.Lock()
		if done := current; done.Received >= count {
			current = result{Members: map[int]bool{}}
			mutex.Unlock()
			return done
		}
		mutex.Unlock()
	}
	panic("the members did not receive all records within a minute")
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
