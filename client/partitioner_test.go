package client_test

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const partitionerKeys = 24

// roundOf returns one record for each key, with the round as its value.
func roundOf(round int) (records []record.Record) {
	for key := range partitionerKeys {
		records = append(records, record.Record{Key: fmt.Append(nil, "customer-", key), Value: fmt.Append(nil, round)})
	}
	return records
}

func createWithPartitioner(t *testing.T, c *client.Client, name string) {
	t.Helper()
	settings := client.TopicSettings{}.Partitions(6).Partitioner(name)
	if _, err := c.Admin().CreateTopic(t.Context(), "p", client.TopicConfig{Settings: settings}); err != nil {
		t.Fatal(err)
	}
}

// sendRounds sends the rounds from first to last, and returns the errors of their records.
func sendRounds(t *testing.T, p *client.Producer, first, last int) (err error) {
	for round := first; round <= last; round++ {
		for _, rec := range roundOf(round) {
			err = errors.Join(err, p.Send(t.Context(), rec, nil))
		}
	}
	return errors.Join(err, p.Flush(t.Context()))
}

// wantRounds checks that the topic has the rounds from first to last of each key once, in order, and in the given partition.
func wantRounds(t *testing.T, c *client.Client, partitionOf func([]byte, int) int, first, last int) {
	t.Helper()
	var all []client.Job
	firstRange := math.MaxInt // the ranges of the partitions have consecutive IDs, and each has records
	rangeOf := func(job client.Job) int {
		place, _ := queue.PlaceOfID(job.ID)
		return int(place.Range)
	}
	for more := true; more; {
		jobs, err := c.Queue("p", "check").Claim(t.Context(), 1000)
		if err != nil {
			t.Fatal(err)
		}
		for _, job := range jobs {
			firstRange = min(firstRange, rangeOf(job))
		}
		all, more = append(all, jobs...), len(jobs) > 0
	}
	seen := map[string]int{}
	for _, job := range all {
		round, _ := strconv.Atoi(string(job.Value))
		if round < first {
			continue
		}
		if got, want := rangeOf(job)-firstRange, partitionOf(job.Key, 6); got != want || round != first+seen[string(job.Key)] {
			t.Fatalf("round %d of %s is in partition %d after %d rounds, want partition %d", round, job.Key, got, seen[string(job.Key)], want)
		}
		seen[string(job.Key)]++
	}
	for _, rec := range roundOf(0) {
		if n := seen[string(rec.Key)]; n != last-first+1 {
			t.Errorf("%s has %d rounds, want %d", rec.Key, n, last-first+1)
		}
	}
}

func TestWritersFollowPartitioner(t *testing.T) {
	t.Parallel()
	for name, partitionOf := range map[string]func([]byte, int) int{"murmur2": keyspace.Murmur2Partition, "crc32": keyspace.CRC32Partition} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := shared(t), t.Context()
			createWithPartitioner(t, c, name)
			_, err := c.Produce(ctx, "p", roundOf(0)...)
			p := c.NewProducer("p", client.ProducerBatchRecords(5))
			if err := errors.Join(err, sendRounds(t, p, 1, 8), p.Close(ctx)); err != nil {
				t.Fatal(err)
			}
			work := c.Queue("p", "work")
			jobs, err := work.Claim(ctx, 1)
			if err != nil || len(jobs) != 1 {
				t.Fatal(jobs, err)
			}
			var tx client.Tx
			for _, rec := range roundOf(9) {
				tx.Append("p", rec)
			}
			if err := work.Commit(ctx, &tx, jobs[0].Receipt); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			wantRounds(t, c, partitionOf, 0, 9)
		})
	}
}

// The producer has learned the boundaries of the hash ranges, and builds its next batches for them.
func TestRunningProducerFollowsNewPartitioner(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]client.ProducerOption{nil, {client.ProducerName("n")}} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := shared(t), t.Context()
			createWithPartitioner(t, c, "hash")
			p := c.NewProducer("p", append(opts, client.ProducerBatchRecords(5))...)
			err := sendRounds(t, p, 0, 1)
			_, altered := c.Admin().AlterTopic(ctx, "p", map[string]string{"partitioner": "murmur2"})
			if err := errors.Join(err, altered, sendRounds(t, p, 2, 9), sendRounds(t, p, 10, 12), p.Close(ctx)); err != nil {
				t.Fatal(err)
			}
			wantRounds(t, c, keyspace.Murmur2Partition, 2, 12)
		})
	}
}

func TestFencedProducerStaysFencedAfterNewPartitioner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := shared(t), t.Context()
		createWithPartitioner(t, c, "hash")
		old, next := c.NewProducer("p", client.ProducerName("n")), c.NewProducer("p", client.ProducerName("n"))
		err := errors.Join(sendRounds(t, old, 0, 1), next.Open(ctx))
		_, altered := c.Admin().AlterTopic(ctx, "p", map[string]string{"partitioner": "crc32"})
		if err := errors.Join(err, altered, next.Close(ctx)); err != nil {
			t.Fatal(err)
		}
		if err := sendRounds(t, old, 2, 2); status.CodeOf(err) != status.ProducerFenced {
			t.Errorf("the fenced producer got %v", err)
		}
		_ = old.Close(ctx)
	})
}
