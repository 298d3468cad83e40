package statestore

import (
	"bytes"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// reservation is the value of a key between the two steps of WriteFenced. Get and Scan treat it as no value. No
// protobuf message starts with its first byte.
const reservation = "\x01quire: reserved key"

// reservationTTL is the lifetime of a placeholder that WriteFenced stored but never replaced with the real
// value.
const reservationTTL = 10 * time.Minute

// IsReservation reports whether a stored value is the placeholder that WriteFenced stores before it writes the
// real value.
func IsReservation(value []byte) bool { return bytes.Equal(value, []byte(reservation)) }

// WriteFenced stores values so that a delayed write cannot bring back a key that was deleted in the meantime.
// Like Write it tries once, and an error leaves open which values were stored.
//
// A write that timed out, or whose broker was paused, may be applied much later: after a retry stored the value
// and the value was consumed and deleted. A condition on the key's absence does not help, because the key is absent
// again by then. WriteFenced therefore works in two steps. It first obtains a version of each key, by storing a
// reservation if there is no value. It then calls confirm, which must return an error unless the caller is still
// responsible for the keys, and writes each value on condition of its version. A late first step leaves only a
// reservation, which expires. A late second step fails, because any successful retry has changed the version.
func (s *Store) WriteFenced(ctx context.Context, confirm func(context.Context) error, changes ...kv.Change) error {
	keys := make([][]byte, len(changes))
	for i, c := range changes {
		keys[i] = c.Key
	}
	current, err := s.reserve(ctx, keys)
	if err != nil {
		return err
	}
	writes := make([]leader.KeyWrite, len(changes))
	for i, c := range changes {
		writes[i] = leader.KeyWrite{Key: c.Key, Value: c.Value, Condition: keyindex.Condition{IfVersion: current[i].Version}}
	}
	if err := confirm(ctx); err != nil {
		return err
	}
	_, errs := s.writeEach(writes)
	return cmp.Or(errs...)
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

// writeEach applies writes together, and returns the new version or the error of each.
func (s *Store) writeEach(writes []leader.KeyWrite) (versions []string, errs []error) {
	versions, errs = make([]string, len(writes)), make([]error, len(writes))
	var pending sync.WaitGroup
	pending.Add(len(writes))
	s.keys.ChangeEach(writes, func(i int, res kv.KeyResult, err error) {
		versions[i], errs[i] = res.Version, err
		pending.Done()
	})
	pending.Wait()
	return versions, errs
}
