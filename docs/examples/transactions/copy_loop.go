// Copies the records of one topic to another, each exactly once, with franz-go:
//
//	go run copy_loop.go BOOTSTRAP INPUT OUTPUT GROUP TRANSACTIONAL_ID
//
// Give each running copy a transactional id of its own. After a fatal error it exits: start it again with the same id.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	bootstrap, input, output, group, transactionalID := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ConsumeTopics(input),
		kgo.DefaultProduceTopic(output),
		kgo.ConsumerGroup(group),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.TransactionalID(transactionalID),
		// How long the partitions of a dead copy wait for another.
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(time.Second),
		// How long the open transaction of a dead copy holds up the readers of the output.
		kgo.TransactionTimeout(15*time.Second),
		// A write that the broker puts off is sent again after new metadata: by default up to 5 s later.
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	// Fences an earlier copy with this id, and ends its open transaction.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		log.Fatal(err)
	}
	for {
		fetches := session.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print("reading: ", err) })
		if fetches.Empty() {
			continue
		}
		if err := copyRecords(ctx, session, fetches.Records()); err != nil {
			// This producer is fenced, or does not know whether it has committed. The next start finds out.
			log.Fatal(err)
		}
	}
}

// One transaction: the new records and the offsets of the old ones are committed together, or not at all.
func copyRecords(ctx context.Context, session *kgo.GroupTransactSession, records []*kgo.Record) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for _, record := range records {
		copies = append(copies, kgo.KeySliceRecord(record.Key, transform(record.Value)))
	}
	produceErr := session.ProduceSync(ctx, copies...).FirstErr()
	// End commits the offsets of what was polled. If a record failed or partitions were lost, it aborts and rewinds.
	committed, err := session.End(ctx, kgo.TransactionEndTry(produceErr == nil))
	if err == nil && !committed {
		log.Print("aborted: ", cmp.Or(produceErr, errors.New("the group has rebalanced")))
	}
	return err
}

func transform(value []byte) []byte {
	if value == nil {
		return nil
	}
	return fmt.Appendf(nil, "%s go", value)
}
