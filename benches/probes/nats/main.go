// What ../latency.c measures, for NATS JetStream: nats-latency SERVERS STREAM RATE COUNT. The stream's subject is its name.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	servers, subject := os.Args[1], os.Args[2]
	rate, count := must(strconv.Atoi(os.Args[3])), must(strconv.Atoi(os.Args[4]))
	producer := must(must(nats.Connect(servers)).JetStream())
	consumer := must(must(must(nats.Connect(servers)).JetStream()).SubscribeSync(subject, nats.OrderedConsumer()))
	must(producer.Publish(subject, nil))
	must(consumer.NextMsg(time.Minute))

	start := time.Now()
	go func() {
		for index := 1; index <= count; index++ {
			due := time.Duration(index) * time.Second / time.Duration(rate)
			// Go's own timers are up to a millisecond late.
			for time.Since(start) < due {
				early := syscall.NsecToTimespec(int64(due - time.Since(start)))
				_ = syscall.Nanosleep(&early, nil)
			}
			value := make([]byte, 100)
			binary.BigEndian.PutUint64(value, uint64(due))
			must(producer.PublishAsync(subject, value))
		}
	}()
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for range count {
		due := time.Duration(binary.BigEndian.Uint64(must(consumer.NextMsg(time.Minute)).Data))
		fmt.Fprintln(out, (time.Since(start) - due).Microseconds())
	}
}
