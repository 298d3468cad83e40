package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Dead letters and scheduled records are stored as values in internal caches, which have the same value size
// limit as records. The largest records do not fit together with their keys and headers, so they are stored in
// two entries. The record's value goes under a separate overflow key, which is written first.
// The rest goes under the main key, prefixed with a zero byte, which cannot start a protobuf message.

func overflowKey(key []byte) []byte { return statestore.OverflowKey(key) }

// message is a dead letter or a scheduled record.
type message interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

// encodeStored encodes m, a dead letter or scheduled record that contains the record r, and appends the write
// that stores it to the changes list. If m is too large for one entry, r's value gets a separate overflow
// entry. That write is appended to the values list, which the caller must apply first.
func (svc *Service) encodeStored(key []byte, m message, r *quirev1.QueueRecord, values, changes *[]kv.Change) error {
	b, err := m.MarshalVT()
	if err == nil && len(b) > svc.cfg.MaxStored {
		*values = append(*values, kv.Change{Key: overflowKey(key), Value: r.Value})
		value := r.Value
		r.Value = nil
		b, err = m.MarshalVT()
		r.Value = value
		b = append([]byte{0}, b...)
	}
	*changes = append(*changes, kv.Change{Key: key, Value: b})
	return err
}

// writeStored applies the two lists of encodeStored.
func writeStored(ctx context.Context, to statestore.Fenced, values, changes []kv.Change) error {
	if err := to.Write(ctx, values...); err != nil {
		return err
	}
	return to.Write(ctx, changes...)
}

// hasOverflow reports whether a stored dead letter or delayed record keeps its value under a separate key,
// because it was too large for one entry.
func hasOverflow(stored []byte) bool { return len(stored) > 0 && stored[0] == 0 }

// decodeStored decodes a stored dead letter or scheduled record into m. It does not load a value that is in a
// separate overflow entry.
func decodeStored(stored []byte, m message) error {
	if hasOverflow(stored) {
		stored = stored[1:]
	}
	if err := m.UnmarshalVT(stored); err != nil {
		return status.New(status.DataCorrupt, "decode stored queue record: %w", err)
	}
	return nil
}

// loadOverflow loads r.Value if it was too large for the main entry and is in a separate overflow entry. A
// missing overflow entry means that a deletion was interrupted; loadOverflow then deletes the main entry and
// returns false.
func loadOverflow(ctx context.Context, l recordStore, key, stored []byte, r *quirev1.QueueRecord) (bool, error) {
	if !hasOverflow(stored) {
		return true, nil
	}
	v, err := l.Get(ctx, overflowKey(key))
	if err != nil {
		return false, err
	}
	if !v.Found {
		return false, l.Delete(ctx, key)
	}
	r.Value = v.Value
	return true, nil
}

// readStored returns the record that is stored at key, or nil if there is none.
func readStored(ctx context.Context, store recordStore, key []byte) (*quirev1.QueueRecord, error) {
	v, err := store.Get(ctx, key)
	if err != nil || !v.Found {
		return nil, err
	}
	r := &quirev1.QueueRecord{}
	if err := decodeStored(v.Value, r); err != nil {
		return nil, err
	}
	if there, err := loadOverflow(ctx, store, key, v.Value, r); !there || err != nil {
		return nil, err
	}
	return r, nil
}
