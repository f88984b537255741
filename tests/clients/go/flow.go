package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// flowRequest holds the fields that only the operation `flow` has.
type flowRequest struct {
	Role       string `json:"role"`
	Bootstrap  string `json:"bootstrap"`
	Login      login  `json:"login"`
	Tag        string `json:"tag"`
	Size       int    `json:"size"`
	Burst      int    `json:"burst"`
	PauseMs    int    `json:"pause_ms"`
	PatienceMs int    `json:"patience_ms"`
	Stop       string `json:"stop"`
}

type login struct {
	Authority, Identity, Mechanism, User, Password, Token string
}

// flow is a writer or a reader with a login of its own, in the background. tests/lab/flows.py says what it does and logs.
type flow struct {
	request
	brokers  []string
	tls      *tls.Config
	patience time.Duration
	// stopped ends when the flow is told to stop.
	stopped context.Context
	lock    sync.Mutex
	events  *json.Encoder
}

type outgoing struct {
	partition int32
	value     []byte
}

func startFlow(r request, write, read func(*flow) error) error {
	config, err := r.Login.tls()
	if err != nil {
		return err
	}
	file, err := os.Create(r.Log)
	if err != nil {
		return err
	}
	stopped, stop := context.WithCancel(context.Background())
	f := &flow{request: r, brokers: strings.Split(r.Bootstrap, ","), tls: config,
		patience: time.Duration(r.PatienceMs) * time.Millisecond, stopped: stopped, events: json.NewEncoder(file)}
	go func() {
		defer stop()
		for _, err := os.Stat(r.Stop); err != nil; _, err = os.Stat(r.Stop) {
			time.Sleep(20 * time.Millisecond)
		}
	}()
	go func() {
		defer file.Close()
		if err := map[string]func(*flow) error{"writer": write, "reader": read}[r.Role](f); err != nil {
			f.say("error", answer{"text": err.Error()})
		}
		f.say("end", answer{})
	}()
	return nil
}

func (f *flow) say(event string, fields answer) {
	f.lock.Lock()
	defer f.lock.Unlock()
	fields["event"], fields["at"] = event, float64(time.Now().UnixMicro())/1e6
	// A client may still log after the end, when the file is closed.
	_ = f.events.Encode(fields)
}

// bursts calls send, which returns when all are acknowledged, until the flow is stopped.
func (f *flow) bursts(send func([]outgoing) error) error {
	for count := 0; f.stopped.Err() == nil; time.Sleep(time.Duration(f.PauseMs) * time.Millisecond) {
		began, burst := time.Now(), []outgoing{}
		for ; len(burst) < f.Burst; count++ {
			value := fmt.Appendf(nil, "%-*s", f.Size, fmt.Sprint(f.Tag, " ", count))
			burst = append(burst, outgoing{int32(count) % f.Partitions, value})
		}
		if err := send(burst); err != nil {
			return err
		}
		f.say("acknowledged", answer{"count": count, "took": time.Since(began).Seconds()})
	}
	return nil
}

func (f *flow) took(partition int32, offset int64, value []byte) {
	f.say("read", answer{"partition": partition, "offset": offset, "value": strings.TrimSpace(string(value))})
}

// tls is nil for a login without TLS.
func (l login) tls() (*tls.Config, error) {
	if l.Authority == "" {
		return nil, nil
	}
	authority, err := os.ReadFile(l.Authority)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if l.Identity != "" {
		identity, err := tls.LoadX509KeyPair(l.Identity, l.Identity)
		if err != nil {
			return nil, err
		}
		// Sent whichever authorities the broker names: it is for the broker to judge.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &identity, nil }
	}
	return config, nil
}

// sasl is nil for a login without SASL.
func (l login) sasl() sasl.Mechanism {
	return map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: l.User, Pass: l.Password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: l.User, Pass: l.Password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: l.User, Pass: l.Password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: l.Token}.AsMechanism(),
	}[l.Mechanism]
}
