package queues

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// The ID of a dead letter encodes its record's location. A restored cluster gives the locations after the backup to
// other records, so the letters that it writes have the record's append time in their ID as well.

const letterTimeSize = 8

func encodeLetterID(b []byte) string { return "d" + base64.RawURLEncoding.EncodeToString(b) }

// letterPosition returns an ID from which a listing can continue after the dead letter at key.
func letterPosition(key []byte) string { return encodeLetterID(key[len(key)-placeSize:]) }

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
	id := appendPlace(nil, placeOf(stored.Key))
	return encodeLetterID(binary.BigEndian.AppendUint64(id, uint64(letter.GetRecord().GetAppendTimeUs())))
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
