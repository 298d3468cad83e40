package producers

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// MaxMessageIDBytes is the maximum length of the message ID of a key write or an upload.
const MaxMessageIDBytes = 255

// MessageID is the digest of a user's message ID. Digests are stored in the log, so the functions
// that compute them never change.
type MessageID [16]byte

// MessageOf returns the digest of a record's message ID alone, without its key, if the record has an ID.
func MessageOf(v *batch.View) (id MessageID, ok bool) {
	if v.NumHeaders() == 0 {
		return id, false
	}
	for key, value := range v.Headers() {
		if string(key) == record.MessageIDHeader && len(value) > 0 {
			return digest(value), true
		}
	}
	return id, false
}

// MessageIn returns the digest of the message ID in a list of headers, if there is one. It is like MessageOf,
// for a record that is not encoded yet.
func MessageIn(headers []record.Header) (id MessageID, ok bool) {
	for i := range headers {
		if h := &headers[i]; h.Key == record.MessageIDHeader && len(h.Value) > 0 {
			return digest(h.Value), true
		}
	}
	return id, false
}

func digest(id []byte) MessageID { return xxh3.Hash128(id).Bytes() }

// Position returns the keyspace position of a record that has this message ID and no key. It depends only on
// the ID, so every retry goes to the range that can detect the duplicate.
func (id *MessageID) Position() ident.Position {
	return ident.Position(binary.BigEndian.Uint64(id[:]))
}

// scoped returns a digest of the message ID together with a key and a kind of write (0 for an append). All
// writes with that digest go to the range that owns the key, so deduplication does not depend on how the topic
// is split. The digest starts with the first four bytes of the key's hash, so that a split can give each ID to
// the right child.
func (id *MessageID) scoped(key []byte, kind byte) MessageID {
	at := uint64(keyspace.PositionOf(key))
	var b [25]byte
	copy(b[:], id[:])
	binary.BigEndian.PutUint64(b[16:], at)
	b[24] = kind
	scoped := digest(b[:])
	binary.BigEndian.PutUint32(scoped[:], uint32(at>>32))
	return scoped
}

// mayBelongTo reports whether the record with this message ID may have its key in the given key range, judging
// by the prefix of the key's hash that the ID contains.
func (id *MessageID) mayBelongTo(keyRange keyspace.KeyRange) bool {
	prefix := id.Position() >> 32
	return keyRange.First>>32 <= prefix && prefix <= keyRange.Last>>32
}

// KeyWriteID returns the digest of the message ID of a put, delete, add or touch. The kind of write is part of
// the digest, so that a client can use one ID for several kinds of write to the same key.
func KeyWriteID(id, key []byte, change uint8) MessageID {
	unscoped := digest(id)
	return unscoped.scoped(key, 1+change)
}

// Message is a record of a batch that has a message ID.
type Message struct {
	Index int // the record's index in its batch
	// ID is the digest of the message ID together with the record's key. Unscoped is the digest of the message
	// ID alone, which feature levels below 4 use. The two are equal if the record has no key.
	ID, Unscoped MessageID
	// duplicate is set if an earlier record of the batch has the same ID.
	duplicate bool
}

// NewMessage returns the Message for the record at an index of its batch.
func NewMessage(index int, key []byte, unscoped MessageID) Message {
	m := Message{Index: index, ID: unscoped, Unscoped: unscoped}
	if key != nil {
		m.ID = unscoped.scoped(key, 0)
	}
	return m
}

// MarkDuplicates marks the messages whose ID occurs earlier in the same batch.
func MarkDuplicates(list []Message) {
	if len(list) < 2 {
		return
	}
	met := make(map[MessageID]struct{}, len(list))
	for i := range list {
		_, list[i].duplicate = met[list[i].ID]
		met[list[i].ID] = struct{}{}
	}
}

// readMessages reads a non-idempotent batch to its end and returns the message IDs of its records.
func readMessages(r *batch.Reader) (list []Message, err error) {
	for i := 0; r.Next(); i++ {
		if id, ok := MessageOf(r.Record()); ok {
			list = append(list, NewMessage(i, r.Record().Key, id))
		}
	}
	return list, r.Err()
}
