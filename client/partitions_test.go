package client_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// kafkaKeys is the number of keys that writeAsKafka uses.
const kafkaKeys = 64

// writeAsKafka creates the topic "p" with 8 partitions, and writes the values 0 to rounds-1 of each key to partition 3, in which few
// of them belong by their hash.
func writeAsKafka(t *testing.T, c *client.Client, rounds int) {
	t.Helper()
	b := batch.NewBuilder(batch.Options{Producer: batch.KafkaProducer()})
	_, err := c.Admin().CreateTopic(t.Context(), "p", client.TopicConfig{Settings: client.TopicSettings{}.Partitions(8)})
	for i := range rounds * kafkaKeys {
		rec := record.Record{Key: fmt.Append(nil, i%kafkaKeys), Value: fmt.Append(nil, i/kafkaKeys), Time: time.Now()}
		err = errors.Join(err, b.AddSequenced(&rec, uint64(i+1)))
	}
	if err := errors.Join(err, c.Admin().RestoreBatch(t.Context(), "p", 3, b.Finish())); err != nil {
		t.Fatal(err)
	}
}

func TestOrderedQueueSharesOutKeysOfOnePartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := shared(t), t.Context()
		const rounds = 20
		writeAsKafka(t, c, rounds)
		q := c.Queue("p", "q")
		if _, err := q.Set(ctx, map[string]string{"order": "key"}); err != nil {
			t.Fatal(err)
		}
		for round := range rounds {
			jobs, err := q.Claim(ctx, 2*kafkaKeys)
			if err != nil || len(jobs) != kafkaKeys {
				t.Fatalf("round %d has %d jobs, want one for each key; error %v", round, len(jobs), err)
			}
			var receipts []string
			for _, job := range jobs {
				if string(job.Value) != fmt.Sprint(round) {
					t.Fatalf("key %s has the value %s in round %d", job.Key, job.Value, round)
				}
				receipts = append(receipts, job.Receipt)
			}
			if err := q.Ack(ctx, receipts...); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestGroupSharesOutKeysOfOnePartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := shared(t)
		const rounds, members = 3, 32
		const enough = 12 // the keys that belong to the partition by their hash can keep about nine members busy
		writeAsKafka(t, c, rounds)
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		var mu sync.Mutex
		next, busy, readers := map[string]int{}, map[string]bool{}, map[int]bool{}
		var working sync.WaitGroup
		for i := range members {
			m, err := c.Group("p", "g").Join(ctx)
			if err != nil {
				t.Fatal(err)
			}
			working.Go(func() {
				defer m.Close()
				for ctx.Err() == nil {
					recs, _ := m.PollMax(ctx, 1)
					for _, rec := range recs {
						key := string(rec.Key)
						mu.Lock()
						if busy[key] || string(rec.Value) != fmt.Sprint(next[key]) {
							t.Errorf("key %s has the value %s, want %d; another member is processing it: %v", key, rec.Value, next[key], busy[key])
						}
						busy[key], readers[i] = true, true
						mu.Unlock()
						<-time.After(200 * time.Millisecond)
						mu.Lock()
						busy[key], next[key] = false, next[key]+1
						mu.Unlock()
					}
				}
			})
			virtual.Sleep(50 * time.Millisecond) // members join while others are busy
		}
		working.Wait()
		if len(next) != kafkaKeys || slices.Min(slices.Collect(maps.Values(next))) != rounds || len(readers) < enough {
			t.Errorf("%d members have read these numbers of records by key: %v", len(readers), next)
		}
	})
}

func TestTransactionsProcessRecordsOfAnyPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := shared(t)
		writeAsKafka(t, c, 2)
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		_, err := c.Admin().CreateTopic(ctx, "out", client.TopicConfig{Settings: client.TopicSettings{}.Partitions(2)})
		if err == nil {
			err = c.Queue("p", "q").Process(ctx, func(_ context.Context, job client.Job) error {
				job.Tx.Append("out", record.Record{Key: job.Key, Value: job.Value})
				return nil
			})
		}
		if d, _ := c.Admin().DescribeTopic(t.Context(), "out"); d.Records() != 2*kafkaKeys {
			t.Errorf("the transactions appended %d records, want %d; error %v", d.Records(), 2*kafkaKeys, err)
		}
	})
}
