package quire_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// A producer adapts to a split. Every record is written once and in key order, and callbacks run in Send order.
func TestProducerContinuesDuringSplit(t *testing.T) {
	b, err := quire.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	ctx := context.Background()
	c, err := b.Client(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	p := c.NewProducer("t", client.ProducerBatchRecords(300), client.ProducerMaxBuffered(1<<20))
	const keys, each, every = 40, 500, 2_000
	called := 0
	for i := range keys * each {
		if i%every == every-1 {
			change := c.Admin().SplitTopic(ctx, "t", nil)
			if i/every%4 == 3 {
				change = c.Admin().MergeTopic(ctx, "t")
			}
			if change != nil {
				t.Fatal(change)
			}
		}
		rec := record.Record{Value: strconv.AppendInt(nil, int64(i/(keys+1)), 10)}
		if k := i % (keys + 1); k < keys {
			rec.Key = fmt.Append(nil, "k", k)
		}
		if err := p.Send(ctx, rec, func(err error) {
			if err != nil || called != i {
				t.Errorf("callback %d ran in position %d: %v", i, called, err)
			}
			called++
		}); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if called != keys*each {
		t.Errorf("%d callbacks, want %d", called, keys*each)
	}
	compare(t, c, keys, keys*each)
}

// compare reads back and checks all records.
func compare(t *testing.T, c *client.Client, keys, total int) {
	t.Helper()
	reading, err := c.Read(context.Background(), "t", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	next, read := map[string]int{}, 0
	for rec, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		read++
		if rec.Key == nil {
			continue
		}
		n, err := strconv.Atoi(string(rec.Value))
		if err != nil || n != next[string(rec.Key)] {
			t.Fatalf("key %s: got record %s, want %d", rec.Key, rec.Value, next[string(rec.Key)])
		}
		next[string(rec.Key)]++
	}
	if read != total || len(next) != keys {
		t.Errorf("%d records of %d keys, want %d of %d", read, len(next), total, keys)
	}
}
