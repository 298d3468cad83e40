package coordinator_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// failingFetch is a broker whose fetches fail while down is set, or block while hangs is set.
type failingFetch struct {
	*host
	down, hangs atomic.Bool
}

func (b *failingFetch) Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error) {
	if b.hangs.Load() {
		<-ctx.Done()
	}
	if b.down.Load() {
		return logreader.Delivery{}, status.New(status.Unavailable, "the bucket is down")
	}
	return b.host.Fetch(ctx, req)
}

func TestClaimReportsWhyTopicIsUnreadable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(failingFetch)
		d := openAs(t, vfs.NewMem(), 0, coordinator.Config{}, func(inner *host) coordinator.Broker {
			b.host = inner
			return b
		})
		d.create("t")
		d.produce("t", "a")
		d.want(d.claim(1, 0), "a/1")
		b.down.Store(true)
		_, err := d.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"})
		if status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), "the bucket is down") {
			t.Errorf("the claim returned %v, want the error of the fetch", err)
		}
		if got := d.describe().Holds.GetClaimError(); got != "the bucket is down" {
			t.Errorf("the description has the claim error %q", got)
		}
		b.down.Store(false)
		if d.claim(1, 0); d.describe().Holds != nil {
			t.Error("the description has a claim error after a successful claim")
		}
		b.down.Store(true)
		b.hangs.Store(true)
		_, err = d.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"})
		if status.CodeOf(err) != status.Unavailable || !strings.Contains(err.Error(), "no response") {
			t.Errorf("the claim returned %v while the fetch hangs, want an error", err)
		}
	})
}
