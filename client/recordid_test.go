package client_test

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// A record's ID is unique and is the same for all readers, even after splits.
func TestRecordIDIsSameForAllReaders(t *testing.T) {
	c := shared(t)
	ctx := t.Context()
	const records = 60
	for i := range records / 3 {
		var recs []record.Record
		for j := range 3 {
			recs = append(recs, record.Record{Key: fmt.Append(nil, "k", i), Value: fmt.Append(nil, 3*i+j)})
		}
		if _, err := c.Produce(ctx, "t", recs...); err != nil {
			t.Fatal(err)
		}
		if i%8 == 7 {
			if err := c.Admin().SplitTopic(ctx, "t", nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	ids := map[string]string{} // by value
	r, err := c.Read(ctx, "t", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	taken := map[string]bool{}
	for rec, err := range r.All() {
		if err != nil {
			t.Fatal(err)
		}
		id := r.RecordID()
		if id == "" || taken[id] {
			t.Errorf("record %s has id %q", rec.Value, id)
		}
		ids[string(rec.Value)], taken[id] = id, true
	}
	same := func(who string, rec *record.Record, id string) {
		t.Helper()
		if want := ids[string(rec.Value)]; id != want {
			t.Errorf("%s has %q for record %s, want %q", who, id, rec.Value, want)
		}
	}
	sub, err := c.Subscribe(ctx, "t", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	n := 0
	for rec, err := range sub.All() {
		if err != nil {
			t.Fatal(err)
		}
		if same("a subscription", &rec, sub.RecordID()); n == records-1 {
			break
		}
		n++
	}
	m := join(t, c)
	defer m.Close()
	for n := 0; n < records; {
		recs, err := m.PollMax(ctx, 7)
		if err != nil {
			t.Fatal(err)
		}
		for i := range recs {
			same("a member", &recs[i], m.RecordID(i))
		}
		if n += len(recs); m.RecordID(-1)+m.RecordID(len(recs)) != "" {
			t.Error("RecordID returned an ID for an out-of-range index")
		}
	}
	for n := 0; n < records; {
		jobs, err := c.Queue("t", "q").Claim(ctx, 10)
		if err != nil {
			t.Fatal(err)
		}
		for i := range jobs {
			same("a queue", &jobs[i].Record, jobs[i].ID)
		}
		n += len(jobs)
	}
}
