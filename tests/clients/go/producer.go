package main

import (
	"encoding/json"
	"fmt"
	"net"
	"sync"
)

// producerRequest holds the fields that only the operation `producer` has.
type producerRequest struct {
	Port            int    `json:"port"`
	TransactionalID string `json:"transactional_id"`
}

// remoteProducer has its library's default timeouts and retries, and takes its calls from a socket (tests/lab/stock/remote.py).
type remoteProducer interface {
	open(bootstrap []string, r request, out *results) error
	send(addressed)
	begin() error
	commit() error
	abort() error
	close()
}

type addressed struct {
	Topic     string
	Partition int32
	Value     string
}

type results struct {
	lock    sync.Mutex
	encoder *json.Encoder
}

func (r *results) report(subject string, result answer, err error) {
	if err != nil {
		result = answer{"error": err.Error()}
	}
	result["of"] = subject
	r.lock.Lock()
	defer r.lock.Unlock()
	// A library may report a record after the application has closed the socket.
	_ = r.encoder.Encode(result)
}

func startProducer(bootstrap []string, r request, producer remoteProducer) error {
	socket, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", r.Port))
	if err != nil {
		return err
	}
	out := &results{encoder: json.NewEncoder(socket)}
	blocking := map[string]func() error{
		"open":   func() error { return producer.open(bootstrap, r, out) },
		"begin":  producer.begin,
		"commit": producer.commit,
		"abort":  producer.abort,
	}
	go func() {
		defer producer.close()
		defer socket.Close()
		calls := json.NewDecoder(socket)
		for {
			var next struct {
				Call    string
				Records []addressed
			}
			if calls.Decode(&next) != nil {
				return
			}
			if next.Call == "send" {
				for _, record := range next.Records {
					producer.send(record)
				}
			} else {
				out.report(next.Call, answer{}, blocking[next.Call]())
			}
		}
	}()
	return nil
}
