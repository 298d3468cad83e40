package controlplane

import (
	"fmt"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Record kinds in a legacy (pre-Raft) log. The kind is the first byte of each value.
const (
	entrySnapshot = 's'
	entryCommand  = 'c'
)

// loadBeforeRaft replays a legacy log, which holds a catalog snapshot followed by commands. Errors from
// applying a command are ignored, because the command failed in the same way originally.
func loadBeforeRaft(store *storage.Store, info storage.Info) (*catalog.State, error) {
	l := loader{snapshot: catalog.NewLoader()}
	if err := eachRecord(store, info, l.entry); err != nil {
		return nil, err
	}
	if err := l.finishSnapshot(); err != nil {
		return nil, err
	}
	return l.state, nil
}

type loader struct {
	snapshot *catalog.Loader
	state    *catalog.State
}

func (l *loader) entry(v []byte) error {
	if len(v) == 0 {
		return status.New(status.DataCorrupt, "empty catalog log entry")
	}
	switch v[0] {
	case entrySnapshot:
		return l.snapshot.Add(v[1:])
	case entryCommand:
		if err := l.finishSnapshot(); err != nil {
			return err
		}
		cmd, err := catalog.UnmarshalCommand(v[1:])
		if err != nil {
			return err
		}
		_, _ = l.state.Apply(cmd)
		return nil
	default:
		return status.New(status.DataNewer, "unknown catalog log entry kind %q", v[0])
	}
}

func (l *loader) finishSnapshot() error {
	if l.state != nil {
		return nil
	}
	state, err := l.snapshot.State()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnfinished, err)
	}
	l.state = state
	return nil
}
