// Command timers writes scheduled records and watches their deliveries, on ottla or on NATS:
//
//	timers ottla|nats SERVERS write SCHEDULE TARGET RATE
//	timers ottla|nats SERVERS watch TARGET
//
// `write` reads lines of a key and a due time. The time is milliseconds since 1970, +MILLISECONDS after the write, or `cancel`. A rate
// of 0 writes as fast as possible. `watch` prints `ready`, and then for each delivery its key, its due time and its arrival, in
// microseconds since 1970. Each value has 100 bytes.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

type system interface {
	// write does not wait for the acknowledgement. A nil value cancels the record with this key.
	write(schedule, target, key string, due time.Time, value []byte)
	flush()
	// watch returns once it follows the end of the target.
	watch(target string, arrived func(value []byte))
}

func main() {
	connect := map[string]func(string) system{"ottla": connectOttla, "nats": connectNats}
	server := connect[os.Args[1]](os.Args[2])
	if os.Args[3] == "write" {
		write(server, os.Args[4], os.Args[5], must(strconv.Atoi(os.Args[6])))
	} else {
		watch(server, os.Args[4])
	}
}

func write(server system, schedule, target string, rate int) {
	began, lines := time.Now(), bufio.NewScanner(os.Stdin)
	for number := 0; lines.Scan(); number++ {
		if rate > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / time.Duration(rate))))
		}
		key, when, _ := strings.Cut(lines.Text(), " ")
		if when == "cancel" {
			server.write(schedule, target, key, time.Time{}, nil)
			continue
		}
		millis := must(strconv.ParseInt(when, 10, 64))
		due := time.UnixMilli(millis)
		if when[0] == '+' {
			due = time.Now().Add(time.Duration(millis) * time.Millisecond)
		}
		server.write(schedule, target, key, due, fmt.Appendf(nil, "%-100s", fmt.Sprint(key, " ", due.UnixMicro())))
	}
	server.flush()
}

func watch(server system, target string) {
	var mutex sync.Mutex
	out := bufio.NewWriterSize(os.Stdout, 1<<20)
	server.watch(target, func(value []byte) {
		now := time.Now().UnixMicro()
		mutex.Lock()
		defer mutex.Unlock()
		fmt.Fprintln(out, strings.TrimSpace(string(value)), now)
	})
	fmt.Println("ready")
	for range time.Tick(100 * time.Millisecond) {
		mutex.Lock()
		check(out.Flush())
		mutex.Unlock()
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
