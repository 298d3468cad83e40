package quire_test

import (
	"bytes"
	"runtime/debug"
	"testing"

	"github.com/quirelog/quire"
	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestWithMemoryRejectsSmallBudget(t *testing.T) {
	for _, bytes := range []int64{-1, 0, 128<<20 - 1} {
		if _, err := quire.Open(t.TempDir(), quire.WithMemory(bytes)); status.CodeOf(err) != status.UsageError {
			t.Errorf("a budget of %d bytes: got %v, want a usage error", bytes, err)
		}
	}
}

func TestSmallestBudgetServesLargestRecordAndKeepsRuntimeLimit(t *testing.T) {
	before := debug.SetMemoryLimit(-1)
	b, err := quire.Open(t.TempDir(), quire.WithMemory(128<<20))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c, err := b.Client(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Admin().CreateTopic(t.Context(), "t", client.TopicConfig{Settings: map[string]string{"max-value-bytes": "8128KiB"}}); err != nil {
		t.Fatal(err)
	}
	value := bytes.Repeat([]byte{7}, record.MaxValueBound)
	if _, err := c.Produce(t.Context(), "t", record.Record{Value: value}); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Fetch(t.Context(), "t", client.FromStart()); err != nil || len(got.Records) != 1 || !bytes.Equal(got.Records[0].Value, value) {
		t.Errorf("fetched %d records, error %v; want the one that was written", len(got.Records), err)
	}
	if now := debug.SetMemoryLimit(-1); now != before {
		t.Errorf("the runtime's memory limit changed from %d to %d", before, now)
	}
}
