package queues

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

var sampleQueueInput = queueInput{
	part: rq.Part{Number: 1, Of: 3}, layout: 4, generation: 5,
	places: []keyindex.Place{{Range: 6, Offset: 300}, {Range: 7, Offset: 8}}, due: []ident.Timestamp{0, 9},
}

func TestInputKeepsItsStoredForm(t *testing.T) {
	if got, want := hex.EncodeToString(sampleQueueInput.encode()), "0103040506ac0200070809"; got != want {
		t.Errorf("input is encoded as %s, want %s", got, want)
	}
}

func FuzzQueueInput(f *testing.F) {
	f.Add(sampleQueueInput.encode())
	f.Fuzz(func(t *testing.T, input []byte) {
		in := decodeQueueInput(input)
		if again := decodeQueueInput(in.encode()); !in.part.Valid() || len(in.due) != len(in.places) || !reflect.DeepEqual(in, again) {
			t.Errorf("input %x decodes as %v, and then as %v", input, in, again)
		}
	})
}
