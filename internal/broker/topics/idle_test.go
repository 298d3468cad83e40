package topics

import (
	"context"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/liveness"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
)

// An idle range is maintained once, and then only when something changes or becomes due.
func TestIdleRangeSkipsMaintenance(t *testing.T) {
	b := newManager(t)
	if _, err := b.Admin().CreateTopic(context.Background(), "t", catalog.Log, map[string]string{"segment-age": "1h"}); err != nil {
		t.Fatal(err)
	}
	topic, err := b.Lookup("t")
	if err != nil {
		t.Fatal(err)
	}
	produce := func() {
		t.Helper()
		builder := batch.NewBuilder(batch.Options{})
		if err := builder.AddRecord(&record.Record{Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		b.Produce(ProduceRequest{Topic: "t", Batch: builder.Finish()}, func(_ leader.Result, err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	now := b.clock.Timestamp()
	idle := func(after time.Duration) bool {
		return topic.state.Load().activeRanges[0].maintenance.isIdle(topic.Info(), now+ident.Timestamp(after.Microseconds()))
	}
	maintained := func(what string) {
		t.Helper()
		if idle(0) {
			t.Errorf("%s: range is idle, want it to need maintenance", what)
		}
		topic.maintain(now, true)
		if !idle(0) {
			t.Errorf("%s: range still needs maintenance after a pass", what)
		}
	}
	produce()
	maintained("after an append")
	if !idle(59*time.Minute) || idle(61*time.Minute) {
		t.Error("range must need maintenance only once its segment is an hour old")
	}
	produce()
	maintained("after another one")
	if _, err := b.Admin().AlterTopic(context.Background(), "t", map[string]string{"segment-age": "1m"}); err != nil {
		t.Fatal(err)
	}
	maintained("with other settings")
	b.members.SetVerdict(liveness.Verdict{Live: []ident.StoreID{b.owner.Store, {1}}})
	maintained("with another node")
}
