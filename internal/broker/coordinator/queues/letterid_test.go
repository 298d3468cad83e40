package queues

import (
	"bytes"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestMovedDeadLetterKeepsItsID(t *testing.T) {
	const original, restored = 7, 2 * catalog.MinRestoreEpochs
	value, err := (&quirev1.DeadLetter{Record: &quirev1.QueueRecord{AppendTimeUs: 5}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for _, epochs := range [][]ident.Epoch{{original, original + 1, restored, restored + 1}, {restored, restored + 1, restored + 2}} {
		letter, want := kv.KeyValue{Key: appendPlace(nil, keyindex.Place{Range: 1, Offset: 2}), Value: value}, ""
		for i, epoch := range epochs {
			letter.Version = keyindex.Version{Epoch: epoch, Offset: 1}.String()
			if got := letterID(&letter); i == 0 {
				want, ids[got] = got, true
			} else if got != want {
				t.Errorf("after the epochs %v, the ID is %s, want %s", epochs[:i+1], got, want)
			}
			moved := withFixedID(&letter)
			if i > 0 && !bytes.Equal(moved, letter.Value) {
				t.Errorf("after the epochs %v, the letter has grown again", epochs[:i+1])
			}
			letter.Value = moved
		}
	}
	if len(ids) != 2 {
		t.Errorf("the original and the restored cluster issue the same ID: %v", ids)
	}
}
