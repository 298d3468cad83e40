package ledger

import (
	"bytes"
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/status"
)

// FencedLevel is the feature level from which all nodes ignore reservations, so that WriteFenced may be used.
const FencedLevel = 4

// reservation is the value of a key between the two steps of WriteFenced. Get and Scan treat it as no value. No
// protobuf message starts with its first byte.
const reservation = "\x01quire: reserved key"

// reservationTTL is how long a reservation that is never filled stays.
const reservationTTL = 10 * time.Minute

// IsReservation reports whether a stored value is a reservation of WriteFenced.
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
func (l *Ledger) WriteFenced(ctx context.Context, confirm func(context.Context) error, changes ...keys.Change) error {
	versions := make([]string, len(changes))
	var reserving, writing errgroup.Group
	for i := range changes {
		reserving.Go(func() (err error) {
			versions[i], err = l.reserve(ctx, changes[i].Key)
			return err
		})
	}
	if err := reserving.Wait(); err != nil {
		return err
	}
	if err := confirm(ctx); err != nil {
		return err
	}
	for i, c := range changes {
		writing.Go(func() error {
			_, err := l.writeKey(leader.KeyWrite{Key: c.Key, Value: c.Value, IfVersion: versions[i]})
			return err
		})
	}
	return writing.Wait()
}

// reserve returns the current version of a key, and stores a reservation first if the key has no value.
func (l *Ledger) reserve(ctx context.Context, key []byte) (version string, err error) {
	version, err = l.writeKey(leader.KeyWrite{Key: key, Value: []byte(reservation), TTL: reservationTTL, IfAbsent: true})
	if status.CodeOf(err) != status.ConditionFailed {
		return version, err
	}
	current, err := l.keys.Value(ctx, key)
	if err == nil && !current.Found {
		err = status.New(status.Unavailable, "the key was deleted while it was being reserved")
	}
	return current.Version, err
}

// writeKey applies one write and returns the key's new version.
func (l *Ledger) writeKey(w leader.KeyWrite) (version string, err error) {
	done := make(chan struct{})
	l.keys.Change(w, func(res keys.KeyResult, writeErr error) {
		version, err = res.Version, writeErr
		close(done)
	})
	<-done
	return version, err
}
