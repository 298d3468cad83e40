package kv

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestEmulatedOperationKeepsResultOfItsWrite(t *testing.T) {
	want := KeyResult{Version: keyindex.Version{Epoch: 2, Offset: 7}.String(), Repeated: true, ShortWindow: time.Minute}
	var out leader.KeyOutcome
	want.addTo(&out, catalog.Cache)
	if got, err := resultOf(&out); err != nil || got != want {
		t.Errorf("got %+v and error %v, want %+v", got, err, want)
	}
}
