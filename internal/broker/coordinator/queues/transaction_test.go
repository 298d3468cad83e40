package queues

import (
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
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

func sampleFailureInput(t testing.TB) queueInput {
	in := sampleQueueInput
	var err error
	if in.failure, err = encodeFailure(&quirev1.SettleRequest{Topic: "t", Verdict: quirev1.SettleRequest_VERDICT_NACK, DelayMs: 3, Reason: "no"}); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestFailureInputKeepsItsStoredForm(t *testing.T) {
	in := sampleFailureInput(t)
	if got, want := hex.EncodeToString(in.encode()), "7f08180228033a026e6f0103040506ac0200070809"; got != want {
		t.Errorf("input is encoded as %s, want %s", got, want)
	}
	if PartOfInput(in.encode()) != in.part {
		t.Error("the relay would not find the input's shard")
	}
}

func FuzzQueueInput(f *testing.F) {
	failure := sampleFailureInput(f)
	f.Add(failure.encode())
	f.Add(sampleQueueInput.encode())
	f.Fuzz(func(t *testing.T, input []byte) {
		in := decodeQueueInput(input)
		if again := decodeQueueInput(in.encode()); !in.part.Valid() || len(in.due) != len(in.places) || !reflect.DeepEqual(in, again) {
			t.Errorf("input %x decodes as %v, and then as %v", input, in, again)
		}
	})
}
