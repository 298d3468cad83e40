package queues

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// The internal caches in which all queues store copies of records.
const (
	// rescueTopic holds rescued records. Dead letters (Q2) and redriven records are in a queue's letterStore.
	rescueTopic = statestore.Dead
	// delayedTopic holds the delayed records of older releases, until the inbox has taken them in.
	delayedTopic = statestore.Schedule
)

// The sizes of a record's location and of its due time in a key.
const (
	placeSize = 16
	dueSize   = 8
)

// The first byte after the queue's prefix divides its keys in the store of dead letters. statestore.Fence uses 'f'.
const (
	letterKind   = 0 // the first byte of a range ID
	rescuedKind  = 'k'
	redrivenKind = 'r'
	pageKind     = 's'
)

// storeKeys builds the keys of one queue's entries in these caches and in side stores. All start with queuePrefix, except for
// overflow entries and markers, and all but index entries end with the record's location. In the key of a delayed or
// redriven record the due time precedes the location, so a scan returns records in the order in which they become due.
type storeKeys struct {
	// queue is the key of the queue's state.
	queue      []byte
	generation uint64
}

// letter returns the key of the dead letter of the record at p.
func (k storeKeys) letter(p keyindex.Place) []byte { return appendPlace(queuePrefix(k.queue), p) }

// letterOfID returns the key of the dead letter at the location that a letter's or a job's ID names.
func (k storeKeys) letterOfID(id string) ([]byte, bool) {
	p, err := rq.PlaceOfID(id)
	return k.letter(p), err == nil
}

// schedulePrefix returns the key prefix under which the queue's delayed records are stored. Each reset of the
// queue starts a new generation, whose prefix sorts after the keys of all earlier ones.
func (k storeKeys) schedulePrefix() []byte {
	if k.generation == 0 {
		return queuePrefix(k.queue)
	}
	return binary.BigEndian.AppendUint64(append(queuePrefix(k.queue), 0xff), k.generation)
}

// redrivenPrefix returns the key prefix of the queue's redriven records. Like schedulePrefix, it changes with each reset.
func (k storeKeys) redrivenPrefix() []byte {
	return binary.BigEndian.AppendUint64(append(queuePrefix(k.queue), redrivenKind), k.generation)
}

// indexEntryOf returns the key of the index entry of a redriven record, given the record's key. It has the due time 0, so
// it is moved and purged together with the records, and precedes them. Only nodes of level 9 read it.
func indexEntryOf(key []byte) []byte {
	at := len(key) - placeSize - dueSize
	return slices.Concat(key[:at], make([]byte, dueSize), key[at+dueSize:], key[at:at+dueSize])
}

// due returns the key of a delayed or redriven record.
func (k storeKeys) due(at ident.Timestamp, p keyindex.Place) []byte {
	return appendPlace(binary.BigEndian.AppendUint64(k.prefixOfDue(at), uint64(at)), p)
}

// prefixOfDue returns the key prefix of the records with the given due time.
func (k storeKeys) prefixOfDue(at ident.Timestamp) []byte {
	if rq.IsRedriven(at) {
		return k.redrivenPrefix()
	}
	return k.schedulePrefix()
}

// markerPrefix returns the key prefix of the markers that record the queue's redrive attempts. It shares the
// prefix of the queue's oversized values, so that deleting the queue removes the markers too. The keys cannot
// collide, because no range ID starts with these bytes.
func (k storeKeys) markerPrefix() []byte {
	return append(overflowKey(queuePrefix(k.queue)), "redrive"...)
}

// marker returns the key under which an attempt to redrive the given dead letter is recorded.
func (k storeKeys) marker(letterKey []byte) []byte {
	return append(k.markerPrefix(), letterKey[len(letterKey)-placeSize:]...)
}

func queuePrefix(key []byte) []byte { return statestore.QueuePrefix(key) }

func letterPrefix(key []byte) []byte { return append(queuePrefix(key), letterKind) }

func rescuedPrefix(key []byte) []byte { return append(queuePrefix(key), rescuedKind) }

// ownGeneration filters a page of stored delayed records, dropping those that were written after a later reset
// of the queue. This is needed for a queue that was never reset, whose key prefix also matches those records.
func ownGeneration(prefix []byte, items []kv.KeyValue) []kv.KeyValue {
	size := len(prefix) + dueSize + placeSize
	return slices.DeleteFunc(items, func(v kv.KeyValue) bool { return len(v.Key) != size })
}

// appendPlace appends a record location to a key. placeOf decodes it.
func appendPlace(key []byte, p keyindex.Place) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, uint64(p.Range)), uint64(p.Offset))
}

func placeOf(key []byte) keyindex.Place {
	at := key[len(key)-placeSize:]
	return keyindex.Place{Range: ident.RangeID(binary.BigEndian.Uint64(at)), Offset: ident.Offset(binary.BigEndian.Uint64(at[8:]))}
}

// dueOf extracts the delivery time from the key of a stored delayed record.
func dueOf(key []byte) ident.Timestamp {
	return ident.Timestamp(binary.BigEndian.Uint64(key[len(key)-placeSize-dueSize:]))
}

// pagePrefix returns the key prefix of the pages of a queue's runs, in any side store.
func pagePrefix(key []byte) []byte { return append(queuePrefix(key), pageKind) }
