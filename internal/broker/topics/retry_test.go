package topics

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// The old leader may reject a forwarded append after this node has already taken over the range.
func TestAppendRetriedAtServingLeaderIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newManager(t)
		name, err := catalog.ParseName("orders")
		if err == nil {
			_, err = b.Admin().Create(t.Context(), name, catalog.Log, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		topic, err := b.LookupName(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, submit := range []func(leader.Append){topic.Append, topic.ActiveRange(0).retryAppend} {
			builder, done := batch.NewBuilder(batch.Options{}), make(chan error, 1)
			if err := builder.Add(&batch.Record{Value: []byte("value"), Time: b.clock.Timestamp()}); err != nil {
				t.Fatal(err)
			}
			a, err := topic.Accept(builder.Finish(), func(_ leader.Result, err error) { done <- err })
			if err != nil {
				t.Fatal(err)
			}
			submit(a)
			select {
			case err := <-done:
				if err != nil {
					t.Fatal(err)
				}
			case <-time.After(time.Second):
				t.Fatal("the append was not committed within a second")
			}
		}
	})
}
