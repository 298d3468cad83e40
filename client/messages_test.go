package client_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// A restarted program resends everything that it does not know to be written. With message IDs, each record is
// stored once, with or without a key, even after a split.
func TestMessageIDDeduplicatesAcrossRestarts(t *testing.T) {
	b := startBroker(t)
	ctx, c := t.Context(), b.client()
	if _, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	message := func(n int) record.Record {
		rec := record.Record{Value: fmt.Appendf(nil, "%03d", n), Headers: []record.Header{record.MessageID(fmt.Sprint("message ", n))}}
		if n%2 == 0 {
			rec.Key = fmt.Append(nil, "key ", n%10)
		}
		return rec
	}
	const messages = 300
	for _, run := range [][2]int{{0, 200}, {100, messages}, {0, messages}} {
		p := c.NewProducer("t")
		for n := run[0]; n < run[1]; n++ {
			if err := p.Send(ctx, message(n), nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Close(ctx); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := c.Admin().SplitTopic(ctx, "t", nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := c.Produce(ctx, "t", message(7), message(8)); err != nil {
		t.Fatal(err)
	}
	reading, err := c.Read(ctx, "t", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for rec, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, string(rec.Value))
	}
	slices.Sort(got)
	if once := slices.Compact(slices.Clone(got)); len(got) != messages || len(once) != messages {
		t.Errorf("%d records of %d messages, want %d", len(got), len(once), messages)
	}
}

func TestMessageIDDeduplicatesAcrossClients(t *testing.T) {
	b := startBroker(t)
	ctx := t.Context()
	if _, err := b.client().Admin().CreateTopic(ctx, "n", client.TopicConfig{Type: "counter"}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		id  string
		sum int64
	}{{"b", 5}, {"a", 10}, {"b", 5}, {"c", 15}} {
		if sum, err := b.client().Counter("n").Add(ctx, []byte("total"), 5, client.MessageID(step.id)); err != nil || sum != step.sum {
			t.Errorf("add %q returns %d, %v, want %d", step.id, sum, err, step.sum)
		}
	}
	for _, opts := range [][]client.WriteOption{{client.MessageID("")}, {client.MessageID("d"), client.Sequence("p", 1)}} {
		if _, err := b.client().Counter("n").Add(ctx, []byte("total"), 5, opts...); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("invalid options return %v", err)
		}
	}
}
