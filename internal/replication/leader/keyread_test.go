package leader

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A tick before the rounded expiry would not expire the key, so reads would append one tick after another.
func TestReadRequestsTickOnlyOnceExpiryTakesEffect(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	key, expiry := []byte("k"), keyindex.ExpiryOf(w.wallTime+1)+1
	submitOps(t, r, w, false, KeyWrite{Key: key, Value: []byte("1"), Expiry: keyindex.Expiry{At: expiry}})
	w.settle(r, quorum.Committed)
	w.wallTime = keyindex.ExpiryOf(expiry) - 1
	var batchTime ident.Timestamp
	if f := r.FindKey(key, keyindex.Version{}, &batchTime); f.Tick || f.Expiry != expiry || f.Short == 0 {
		t.Errorf("got %+v, want the inline value with expiry %d and no tick", f, expiry)
	}
	w.wallTime++
	if f := r.FindKey(key, keyindex.Version{}, &batchTime); f.Tick {
		t.Error("the key expired between two lookups of one batch")
	}
	if f := r.FindKey(key, keyindex.Version{}, new(ident.Timestamp)); !f.Tick {
		t.Errorf("got %+v, want a tick", f)
	}
}
