package topics

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
)

// The slow scan is off, so that only changes and deadlines can cause the roll and the trim.
func TestTopicIsVisitedOnlyWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newManager(t)
		m := &b.scheduler
		m.scanned, m.untilScan = m.generation(), 1<<30
		// run simulates ticks of one second, and returns the number of visits.
		run := func(seconds int) (visits int) {
			for range seconds {
				<-time.After(time.Second)
				synctest.Wait()
				visits += m.tick(b.clock.Check())
			}
			return visits
		}
		if _, err := b.Admin().CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"retention-age": "20m"}); err != nil {
			t.Fatal(err)
		}
		topic, err := b.Lookup("t")
		if err != nil {
			t.Fatal(err)
		}
		builder := batch.NewBuilder(batch.Options{})
		if err := builder.AddRecord(&record.Record{Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		b.Produce(ProduceRequest{Topic: "t", Batch: builder.Finish()}, func(_ leader.Result, err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		state := func() (sealed int, start ident.Offset) {
			cr := topic.Info().Ranges[0]
			return len(cr.Segments), cr.Start
		}

		visits := run(19 * 60)
		if sealed, start := state(); sealed != 1 || start != 0 {
			t.Fatalf("before the retention age: %d sealed segments from offset %d, want 1 from 0", sealed, start)
		}
		if visits += run(70); visits > 20 {
			t.Errorf("%d visits for one write, one roll and one trim", visits)
		}
		if _, start := state(); start == 0 {
			t.Error("the expired segment was not trimmed")
		}
		if visits := run(600); visits > 0 {
			t.Errorf("%d visits of an idle topic", visits)
		}

		m.schedule(topic, never-1, 0)
		if err := b.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if run(2); len(m.deadlines) > 0 || run(10) > 0 {
			t.Error("a deleted topic is still maintained")
		}
	})
}
