package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestProcessAppliesEffectsOnceAcrossReadOnlyPeriod(t *testing.T) {
	for _, asQueue := range []bool{true, false} {
		testTx(t, 20, func(t *testing.T, f txFixture) {
			var calls atomic.Int64
			interrupt := func() error {
				if calls.Add(1) != 10 {
					return nil
				}
				time.AfterFunc(20*time.Second, func() {
					_, err := f.c.Admin().SetReadOnly(t.Context(), false)
					f.expectCode(err, "")
				})
				state, err := f.c.Admin().SetReadOnly(t.Context(), true)
				if !state.Final {
					t.Errorf("got %+v and %v, want a final state", state, err)
				}
				return err
			}
			if asQueue {
				f.expectCode(f.c.Queue("orders", "q").Process(f.forMinute(), func(_ context.Context, job client.Job) error {
					copyRecord(job.Tx, job.Record)
					return interrupt()
				}, client.ProcessWorkers(4), client.ClaimLease(5*time.Second)), "")
			} else {
				f.expectCode(f.group.Process(f.forMinute(), func(_ context.Context, rec client.GroupRecord) error {
					copyRecord(rec.Tx, rec.Record)
					return interrupt()
				}), "")
			}
			f.expectCopies(20)
		})
	}
}

func TestTimeoutOnReadOnlyClusterBlamesNoReplica(t *testing.T) {
	testTx(t, 1, func(t *testing.T, f txFixture) {
		_, err := f.c.Admin().SetReadOnly(t.Context(), true)
		f.expectCode(err, "")
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err = f.c.Produce(ctx, "orders", record.Record{Value: []byte("late")})
		if status.CodeOf(err) != status.Timeout || status.ReasonOf(err) != status.ReasonReadOnly {
			t.Errorf("got %v, want a timeout with the reason read_only", err)
		}
	})
}
