package coordinator

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
)

var sampleQueueInput = queueInput{
	part: rq.Part{Number: 1, Of: 3}, layout: 4, generation: 5,
	places: []keyindex.Place{{Range: 6, Offset: 300}, {Range: 7, Offset: 8}}, due: []ident.Timestamp{0, 9},
}

func TestInputsKeepTheirStoredForm(t *testing.T) {
	for want, got := range map[string][]byte{
		"0103040506ac0200070809": sampleQueueInput.encode(),
		"ac0202616263":           encodeGroupInput(300, 2, "abc"),
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("input is encoded as %x, want %s", got, want)
		}
	}
}

func FuzzTransactionInput(f *testing.F) {
	f.Add(append(make([]byte, 8), sampleQueueInput.encode()...))
	f.Fuzz(func(t *testing.T, b []byte) {
		entry := &outbox.Entry{Input: b}
		messageInput(entry)
		_, input := splitInput(entry)
		decodeGroupInput(input)
		in := decodeQueueInput(input)
		if again := decodeQueueInput(in.encode()); !in.part.Valid() || len(in.due) != len(in.places) || !reflect.DeepEqual(in, again) {
			t.Errorf("input %x decodes as %v, and then as %v", input, in, again)
		}
	})
}
