package queues

import (
	"bytes"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
)

// letterPosition returns an ID from which a listing can continue after the dead letter at key.
func letterPosition(key []byte) string { return rq.LetterID(placeOf(key), 0) }

// letterID returns the user-visible ID of a stored dead letter.
func letterID(stored *kv.KeyValue) string {
	if !writtenAfterRestore(stored) {
		return letterPosition(stored.Key)
	}
	letter := &quirev1.DeadLetter{}
	_ = decodeStored(stored.Value, letter) // a damaged letter still needs an ID, so that it can be discarded
	if letter.Id != "" {
		return letter.Id
	}
	return rq.LetterID(placeOf(stored.Key), ident.Timestamp(letter.GetRecord().GetAppendTimeUs()))
}

// letterHasID reports whether id is the ID of a stored dead letter or of its job.
func (q *instance) letterHasID(stored *kv.KeyValue, id string) bool {
	if _, _, ok := rq.ParseLetterID(id); ok {
		return letterID(stored) == id
	}
	letter := &quirev1.DeadLetter{}
	return decodeStored(stored.Value, letter) == nil && letter.Record != nil && q.recordID(placeOf(stored.Key), letter.Record) == id
}

// letterPositions returns the IDs of the locations that the given IDs name. Nodes of all releases understand them.
func letterPositions(ids []string) []string {
	out := slices.Clone(ids)
	for i, id := range ids {
		if p, err := rq.PlaceOfID(id); err == nil {
			out[i] = rq.LetterID(p, 0)
		}
	}
	return out
}

func writtenAfterRestore(stored *kv.KeyValue) bool {
	v, _ := keyindex.ParseVersion(stored.Version)
	return v.Epoch >= catalog.MinRestoreEpochs
}

// withFixedID returns the value of a dead letter that is about to be written again. One that precedes any restore gets its ID
// appended, because its next version may suggest otherwise.
func withFixedID(stored *kv.KeyValue) []byte {
	id, err := (&quirev1.DeadLetter{Id: letterPosition(stored.Key)}).MarshalVT()
	if err != nil || writtenAfterRestore(stored) || bytes.HasSuffix(stored.Value, id) || len(stored.Value)+len(id) > record.MaxValueBound {
		return stored.Value
	}
	return slices.Concat(stored.Value, id)
}
