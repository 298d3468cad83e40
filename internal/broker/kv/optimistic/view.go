package optimistic

import (
	"bytes"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// View is the database as one run of a transaction sees it: the stored keys, overlaid with uncommitted changes. If
// one of its methods returns an error, the transaction's Run function must stop and return that error.
type View struct {
	engine *Engine
	client Client
	txn    *Transaction
	round  *round
	now    ident.Timestamp
	// first is the first key that the transaction has used. atomic is set once the topic of that key is known to
	// support transactions on several keys.
	first  *Location
	atomic bool
	// undo holds the state of each key before the transaction first used it.
	undo     []undoEntry
	messages []message
	used     Usage
	// heldBytes is the memory that the commands hold.
	heldBytes int
	// reserved is the number of bytes that the transaction's runs have charged to the storage quota.
	reserved int
	// expected lists the keys that the transaction will probably use next, which are prefetched. readAhead holds the
	// entries that the latest prefetch requested.
	expected  []DeclaredKey
	readAhead []*roundEntry
}

type undoEntry struct {
	e      *roundEntry
	before keyChanges
}

type message struct{ channel, text []byte }

// Usage counts the records and bytes that a transaction charges to the client's rate limits, which are the same as if
// its commands had run separately.
type Usage struct{ Records, WrittenBytes, ReadBytes int }

// Now returns the time at which this run of the transaction started. It does not advance during the run.
func (v *View) Now() ident.Timestamp { return v.now }

// HeldBytes returns the total size of the keys and values that the transaction has read and of its queued messages.
func (v *View) HeldBytes() int { return v.heldBytes }

// declare checks that the keys which are known in advance can be used together.
func (v *View) declare() error {
	for i := range v.txn.Keys {
		if err := v.admitKey(&v.txn.Keys[i].Location); err != nil {
			return err
		}
	}
	for i := range v.txn.Watches {
		if err := v.admitKey(&v.txn.Watches[i].Location); err != nil {
			return err
		}
	}
	return nil
}

// admitKey returns an error if the transaction cannot use a key together with its other keys.
func (v *View) admitKey(at *Location) error {
	switch {
	case len(at.Key) > record.MaxKey:
		return status.New(status.RecordTooLarge, "key must be at most %d bytes, got %d", record.MaxKey, len(at.Key))
	case at.Strings == "":
		return status.New(status.WrongTopicType, "the key can hold only a stream")
	case v.first == nil:
		v.first = new(*at)
	case at.Strings != v.first.Strings:
		return ErrCrossSlot
	case !v.atomic && !bytes.Equal(at.Key, v.first.Key):
		if _, err := v.engine.store.Topic(at.Strings); err != nil {
			return err
		}
		if v.atomic = v.engine.IsAtomic(at.Strings); !v.atomic {
			return ErrCrossSlot
		}
	}
	return nil
}

// Apply executes the operation w on the view as the range's leader would, and stores the outcome in out. The view
// retains the key and value of w. anyType is set if w also applies to a stream, which affects the permission check. If
// the key holds a stream, Apply changes nothing and returns true. A leader.KeyCheck only sets Existed in the outcome.
func (v *View) Apply(at *Location, w *leader.KeyWrite, anyType bool, out *leader.KeyOutcome) (stream bool, err error) {
	if *out = (leader.KeyOutcome{Err: v.client.Authorize(at, w, anyType)}); out.Err != nil {
		return false, nil
	}
	e, err := v.use(at, w)
	if err != nil {
		return false, err
	}
	if e.stream || e.hidesStream && mayUncover(w) {
		return true, nil
	}
	if w.Change == leader.KeyCheck {
		out.Existed = e.value.Found
		return false, nil
	}
	next, write := w.Apply(&e.value, false, v.now, v.round.maxValueBytes, out)
	if len(w.Value) > v.round.maxValueBytes {
		return false, out.Err
	}
	if w.ReturnsValue() {
		v.used.ReadBytes += len(w.Key) + len(out.Bytes)
	}
	if w.Change != leader.KeyGet {
		v.used.Records, v.used.WrittenBytes = v.used.Records+1, v.used.WrittenBytes+max(w.Size(), out.Stored)
	}
	if write {
		v.round.change(e, e.after(w, next, v.now))
		e.writer = v
	}
	return false, v.round.checkSize()
}

// mayUncover reports whether w may remove a string, now or by expiry, so that a stream with the same key would reappear.
func mayUncover(w *leader.KeyWrite) bool {
	return w.Change == leader.KeyDelete || w.Expiry.TTL != 0 || w.Expiry.At != 0
}

// after returns the state of a key after the write w has changed its value to next.
func (c keyChanges) after(w *leader.KeyWrite, next cache.Value, now ident.Timestamp) keyChanges {
	if w.Expiry.TTL > 0 && next.Expiry == now+ident.Timestamp(w.Expiry.TTL) {
		c.ttl = w.Expiry.TTL
	} else if next.Expiry != c.value.Expiry {
		c.ttl = 0
	}
	c.value, c.dirty = next, true
	return c
}

// use returns a key's entry in the current round, and saves its state for a rollback. If w depends on the
// stored value, it first loads that, unless the round has already loaded or overwritten it.
func (v *View) use(at *Location, w *leader.KeyWrite) (*roundEntry, error) {
	rd := v.round
	if err := v.admitKey(at); err != nil {
		return nil, err
	}
	if err := rd.bind(at); err != nil {
		return nil, err
	}
	e := rd.entry(at.Key)
	read := !w.IsBlind() && !e.dirty
	if err := v.fetch(e, read, mayUncover(w)); err != nil {
		return nil, err
	}
	if e.user != v {
		e.user, v.undo = v, append(v.undo, undoEntry{e, e.keyChanges})
		v.heldBytes += len(e.key) + len(e.value.Bytes)
	}
	if read && !e.read {
		c := e.keyChanges
		c.read = true
		rd.change(e, c)
	}
	return e, rd.checkSize()
}

// reserveStorage charges the storage quota for the messages of a finished run, and for the last value of each key that
// it wrote. Deletions are free. A repeated run is charged only for the bytes by which it exceeds the earlier ones.
func (v *View) reserveStorage() error {
	if !v.client.HasQuota() {
		return nil
	}
	size := 0
	for _, m := range v.messages {
		size += len(m.channel) + len(m.text)
	}
	for i := range v.undo {
		if e := v.undo[i].e; e.writer == v && e.value.Found {
			size += len(e.key) + len(e.value.Bytes)
		}
	}
	if size <= v.reserved {
		return nil
	}
	err := v.client.ReserveStorage(v.round.ctx, size-v.reserved)
	if err == nil {
		v.reserved = size
	}
	return err
}

// Publish queues a Pub/Sub message, which is sent once the transaction has committed. The view retains channel and
// text. The error rejected fails only this command, whereas err fails the whole transaction.
func (v *View) Publish(channel, text []byte) (rejected, err error) {
	if err := v.client.AuthorizePublish(); err != nil {
		return err, nil
	}
	if len(v.messages) == leader.MaxAtomicOps {
		return nil, status.New(status.BatchTooLarge, "a transaction or script can publish at most %d messages", leader.MaxAtomicOps)
	}
	size := len(channel) + len(text)
	v.messages = append(v.messages, message{channel, text})
	v.used.Records, v.used.WrittenBytes, v.heldBytes = v.used.Records+1, v.used.WrittenBytes+size, v.heldBytes+size
	return nil, nil
}

// run runs the transaction against the round's keys. If the transaction fails, run rolls back its changes.
func (v *View) run(rd *round) error {
	v.round, v.now, v.undo, v.messages, v.used = rd, v.engine.store.Now(), v.undo[:0], nil, Usage{}
	v.expected, v.readAhead, v.heldBytes = v.txn.Keys, nil, 0
	err := v.txn.Run(v)
	if err == nil {
		err = v.reserveStorage()
	}
	for i := 0; err != nil && i < len(v.undo); i++ {
		rd.change(v.undo[i].e, v.undo[i].before)
	}
	return err
}
