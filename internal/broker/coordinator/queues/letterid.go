package queues

import (
	"encoding/base64"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// The ID of a dead letter encodes its record's location. A restored cluster gives the locations after the backup to
// other records, so the letters that it writes have the record's append time in their ID as well.

const letterTimeSize = 8

func encodeLetterID(b []byte) string { return "d" + base64.RawURLEncoding.EncodeToString(b) }

// letterPosition returns an ID from which a listing can continue after the dead letter at key.
func letterPosition(key []byte) string { return encodeLetterID(key[len(key)-placeSize:]) }

// id returns the user-visible ID of a stored dead letter.
func (dl *deadLetters) id(stored *kv.KeyValue) string {
	if v, _ := keyindex.ParseVersion(stored.Version); v.Epoch < catalog.MinRestoreEpochs || !dl.q.b.Level().Has(feature.RestoredIDs) {
		return letterPosition(stored.Key)
	}
	letter := &quirev1.DeadLetter{}
	_ = decodeStored(stored.Value, letter) // a damaged letter still needs an ID, so that it can be discarded
	id := appendPlace(nil, placeOf(stored.Key))
	return encodeLetterID(binary.BigEndian.AppendUint64(id, uint64(letter.GetRecord().GetAppendTimeUs())))
}
