package client_test

import (
	"bytes"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
)

// A read that reuses its memory must not disturb the records that another read has kept.
func TestReadReusesMemoryOnlyWhenAsked(t *testing.T) {
	broker := quiretest.New(t)
	broker.CreateTopic("big", client.TopicConfig{})
	c := broker.Client()
	p := c.NewProducer("big")
	const records = 24
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 600<<10) } // one record per fetch
	for i := range records {
		if err := p.Send(t.Context(), record.Record{Value: value(i)}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	read := func(opts ...client.ReadOption) (kept [][]byte) {
		r, err := c.Read(t.Context(), "big", client.FromStart(), opts...)
		if err != nil {
			t.Fatal(err)
		}
		for rec, err := range r.All() {
			if err != nil || !bytes.Equal(rec.Value, value(len(kept))) {
				t.Fatalf("record %d has the wrong value; error: %v", len(kept), err)
			}
			kept = append(kept, rec.Value)
		}
		return kept
	}
	overwritten := func(kept [][]byte) (n int) {
		for i, v := range kept {
			if !bytes.Equal(v, value(i)) {
				n++
			}
		}
		return n
	}
	owned := read()
	if borrowed := read(client.ReadReuseMemory()); len(borrowed) != records || overwritten(borrowed) == 0 {
		t.Errorf("read %d of %d records with ReadReuseMemory, and reused the memory of %d", len(borrowed), records, overwritten(borrowed))
	}
	if len(owned) != records || overwritten(owned) != 0 {
		t.Errorf("read %d of %d records without ReadReuseMemory, and %d were overwritten", len(owned), records, overwritten(owned))
	}
}
