package outbox

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/status"
)

// The limits on unfinished outbox entries.
const (
	// MaxReaderBytes limits the total size of the entries of one group or queue.
	MaxReaderBytes = 16 << 20
	// MaxStoreBytes and MaxStoreEntries limit the total size and the number of the entries of one state store.
	MaxStoreBytes   = 64 << 20
	MaxStoreEntries = 65_536
)

// Admit reserves space for a new entry under a key that is not in use. It returns overloaded if a limit is reached or
// one of the entry's topics is stuck (T2). If the entry is then not stored, the caller must call Remove.
func (r *Relay) Admit(key string, e *Entry, now time.Duration) error {
	switch size := e.Size(); {
	case len(e.Reader)+len(e.Input) > MaxInputBytes:
		return status.New(status.BatchTooLarge,
			"the input of a transaction must have at most %d bytes, got %d: commit fewer records at a time",
			MaxInputBytes, len(e.Reader)+len(e.Input))
	case r.readerBytes[e.Reader]+size > MaxReaderBytes:
		return status.New(status.Overloaded,
			"unfinished transactions of this group or queue have reached the limit of %d bytes: retry later", MaxReaderBytes)
	case len(r.entries) >= MaxStoreEntries, len(r.entries) > 0 && r.bytes+size > r.MaxBytes:
		return status.New(status.Overloaded,
			"unfinished transactions have reached the limit of %d transactions or %d bytes: retry later", MaxStoreEntries, r.MaxBytes)
	}
	for i := range e.Effects {
		if t := r.byTopic[e.Effects[i].Topic.ID]; t != nil && t.stuck(now) {
			return status.New(status.Overloaded, "topic %q has not accepted the writes of earlier transactions for %v (%s): retry later",
				t.topic.Name, (now - t.firstAttempt).Round(time.Second), t.failure().Error())
		}
	}
	r.track(key, e, now)
	return nil
}

// track creates or updates the tracked state of the entry under key, and counts the entry's size against the limits.
func (r *Relay) track(key string, entry *Entry, now time.Duration) *tracked {
	e := r.entries[key]
	if e == nil {
		e = &tracked{Stored: Stored{Key: key}, since: now}
		r.entries[key] = e
	}
	if e.unapplied > 0 {
		panic(fmt.Sprintf("outbox: entry %q replaced before its effects were applied", key))
	}
	if e.Entry != entry {
		r.release(e)
		e.Entry, e.size = entry, entry.Size()
		r.bytes += e.size
		r.readerBytes[entry.Reader] += e.size
	}
	return e
}

func (r *Relay) release(e *tracked) {
	if e.Entry == nil {
		return
	}
	r.bytes -= e.size
	if r.readerBytes[e.Entry.Reader] -= e.size; r.readerBytes[e.Entry.Reader] == 0 {
		delete(r.readerBytes, e.Entry.Reader)
	}
}

// Remove forgets an entry that is finished, or that was admitted but never stored. It ignores an unknown key.
func (r *Relay) Remove(key string) {
	e := r.entries[key]
	if e == nil {
		return
	}
	if e.unapplied > 0 || e.decidedBy != nil {
		panic(fmt.Sprintf("outbox: entry %q removed before it was finished", key))
	}
	r.release(e)
	delete(r.entries, key)
}
