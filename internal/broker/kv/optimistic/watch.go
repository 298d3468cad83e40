package optimistic

import (
	"context"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Watch is a key that must not change before a transaction commits.
type Watch struct {
	Location
	check leader.KeyWrite
}

// NewWatch returns the watch whose Unchanged method returns the given condition.
func NewWatch(at Location, unchanged keyindex.Condition) Watch {
	return Watch{at, leader.KeyWrite{Topic: at.Strings, Key: at.Key, Change: leader.KeyCheck, Condition: unchanged}}
}

// Unchanged returns the condition of a leader.KeyCheck that holds until the key changes.
func (w *Watch) Unchanged() keyindex.Condition { return w.check.Condition }

var errWatchStream = status.New(status.InvalidArgument, "WATCH is not supported for streams")

// CheckWatch returns an error if key cannot be watched together with first.
func CheckWatch(first, key *Location) error {
	switch {
	case key.Strings == "":
		return errWatchStream
	case key.Strings != first.Strings:
		return ErrCrossSlot
	}
	return nil
}

// Watch returns the current versions of keys that have passed CheckWatch, which a later transaction checks when it
// commits. With an error, it returns the keys before the one that failed. The result refers to the keys' bytes, so the
// caller must not reuse them.
func (e *Engine) Watch(ctx context.Context, keys []Location) ([]Watch, error) {
	rd, ops := newRound(ctx, e), make([]leader.KeyWrite, len(keys))
	if err := rd.bind(&keys[0]); err != nil {
		return nil, err
	}
	for i := range keys {
		ops[i] = leader.KeyWrite{Topic: keys[i].Strings, Key: keys[i].Key, Change: leader.KeyCheck}
		rd.entry(keys[i].Key)
	}
	if err := rd.findStreams(rd.entries); err != nil {
		return nil, err
	}
	watches := make([]Watch, 0, len(keys))
	for i, out := range rd.write(ops, false) {
		if out.Err != nil {
			return watches, out.Err
		}
		if rd.entry(keys[i].Key).stream {
			return watches, errWatchStream
		}
		watches = append(watches, NewWatch(keys[i], keyindex.Condition{IfAbsent: !out.Found, IfVersion: out.Version.String()}))
	}
	return watches, nil
}
