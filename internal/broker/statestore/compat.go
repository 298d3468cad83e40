package statestore

import (
	"bytes"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A queue's owner of feature level 9 raises no Fence, so the fence does not stop a write that arrives after such an owner has
// taken over. While the cluster may have one, each put is therefore also conditional on a version of its key. If the key has no
// value, a reservation provides that version. A late reservation expires, and a late put fails, because the next owner has
// written or deleted the key.

// reservation is a value that readers treat as none. No protobuf message starts with its first byte.
const reservation = "\x01quire: reserved key"

// reservationTTL is the lifetime of a reservation that is never replaced with a value.
const reservationTTL = 10 * time.Minute

func isReservation(value []byte) bool { return bytes.Equal(value, []byte(reservation)) }

// Reserving returns a copy of f whose puts are safe beside owners that raise no fence.
func (f Fenced) Reserving() Fenced {
	f.reserves = true
	return f
}

// reservePuts makes the puts among ops conditional on the versions of their keys, if f is Reserving.
func (f Fenced) reservePuts(ctx context.Context, ops []leader.KeyWrite) error {
	var puts []*leader.KeyWrite
	var keys [][]byte
	for i := range ops {
		if f.reserves && ops[i].Change == leader.KeyPut {
			puts, keys = append(puts, &ops[i]), append(keys, ops[i].Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	current, err := f.reserve(ctx, keys)
	for i := range current {
		puts[i].IfVersion = current[i].Version
	}
	return err
}

// readTargets returns what the destination of a move holds under keys. If f is Reserving, it first reserves the absent ones.
func (f Fenced) readTargets(ctx context.Context, keys [][]byte) ([]kv.KeyValue, error) {
	if f.reserves {
		return f.reserve(ctx, keys)
	}
	return f.readEach(ctx, keys)
}

// reserve stores a reservation under each key that has no value. It returns what the keys hold afterwards.
func (s *Store) reserve(ctx context.Context, keys [][]byte) ([]kv.KeyValue, error) {
	writes := make([]leader.KeyWrite, len(keys))
	for i, key := range keys {
		writes[i] = leader.KeyWrite{
			Key: key, Value: []byte(reservation),
			Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(reservationTTL)}, Condition: keyindex.Condition{IfAbsent: true},
		}
	}
	versions, errs := s.writeEach(writes)
	current := make([]kv.KeyValue, len(keys))
	for i, key := range keys {
		current[i] = kv.KeyValue{Found: true, Value: writes[i].Value, Version: versions[i]}
		if status.CodeOf(errs[i]) == status.ConditionFailed { // an earlier attempt has stored something
			current[i], errs[i] = s.keys.Value(ctx, key)
		}
		if errs[i] != nil {
			return nil, errs[i]
		}
		if current[i].Key = key; !current[i].Found {
			return nil, status.New(status.Unavailable, "cannot store group or queue state: its key was deleted or expired while the write was being prepared")
		}
	}
	return current, nil
}
