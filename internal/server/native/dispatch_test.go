package native

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// largePageBroker counts the scans, each of which returns a full page.
type largePageBroker struct {
	fakeBroker
	scans atomic.Int64
}

func (b *largePageBroker) ScanKeys(context.Context, kv.KeyScan) (kv.KeyPage, error) {
	b.scans.Add(1)
	return kv.KeyPage{Items: []kv.KeyValue{{Key: []byte("k"), Value: make([]byte, pageReservation), Found: true}}}, nil
}

func TestScansWaitForResponseBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &largePageBroker{}
		p := serve(t, b, Config{QueuedBytes: wire.MaxFrame}).connect()
		const requests = 10
		for id := range uint64(requests) {
			p.send(wire.TypeScanKeysRequest, 2+id, &quirev1.ScanKeysRequest{Topic: "cache"})
		}
		synctest.Wait()
		if got, most := b.scans.Load(), int64(wire.MaxFrame/pageReservation); got > most {
			t.Errorf("read %d pages for a client that does not read them, want at most %d", got, most)
		}
		for range requests {
			if f, _ := p.next(); f.Type != wire.TypeScanKeysResponse {
				t.Fatalf("got %v", f.Type)
			}
		}
	})
}
