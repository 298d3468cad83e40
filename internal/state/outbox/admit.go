package outbox

import (
	"fmt"
	"slices"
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
	// MaxLaterConditions limits the conditions on a topic that bypass a stuck one. The topic's ranges must remember all
	// their outcomes until that of the stuck one is stored (T9).
	MaxLaterConditions = 10_000
)

// Admit reserves space for a new entry under a key that is not in use. It returns overloaded if a limit is reached or
// the entry would depend on a stuck range (T17). If the entry is then not stored, the caller must call Remove.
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
		effect := &e.Effects[i]
		if l := r.stuckLaneFor(effect, now); l != nil {
			l.noteRejection(e.Reader, now)
			return l.rejection(effect.Topic, now)
		}
	}
	r.track(key, e, now)
	return nil
}

// stuckLaneFor returns a stuck lane on which a new effect would depend, or nil.
func (r *Relay) stuckLaneFor(e *Effect, now time.Duration) *lane {
	t := r.byTopic[e.Topic.ID]
	if t == nil {
		return nil
	}
	if e.Key == nil {
		// The position depends on the version of the entry, so it may be in any range.
		if i := slices.IndexFunc(t.stalled, func(l *lane) bool { return l.stuck(now) }); i >= 0 {
			return t.stalled[i]
		}
		return nil
	}
	if l := t.laneOf(r.store, &Item{Effect: e}).waitsFor; l.stuck(now) {
		return l
	}
	if e.Conditional() && len(t.undecided) > 0 {
		if oldest := t.undecided[0]; t.conditions-oldest.number > MaxLaterConditions && oldest.entry.waitsFor.stuck(now) {
			return oldest.entry.waitsFor
		}
	}
	return nil
}

// rejection returns the error for a transaction whose write to topic would depend on the stuck lane l. It names no other
// topic, because the client may have no permission on it.
func (l *lane) rejection(topic Target, now time.Duration) error {
	waited := (now - l.firstAttempt).Round(time.Second)
	if l.target.topic.ID != topic.ID {
		return status.New(status.Overloaded, "a write to topic %q must follow that of an earlier transaction, which has waited %v "+
			"for another topic: retry later; `quire cluster status` names that topic", topic.Name, waited)
	}
	return status.New(status.Overloaded, "topic %q has not accepted the writes of earlier transactions for %v (%s): retry later",
		topic.Name, waited, l.failure().Error())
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
