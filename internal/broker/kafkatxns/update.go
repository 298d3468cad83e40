package kafkatxns

import (
	"context"
	"errors"
	"fmt"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// change is a transition of one entry.
type change struct {
	name  kafkatxn.Name
	apply func(kafkatxn.Entry, kafkatxn.Env) (kafkatxn.Entry, error)
	// outcome is counted if the transition decides a transaction.
	outcome string
	// guess is an entry that may still be current. It saves the read if the transition leads to a write, whose condition confirms it.
	guess stored
}

// update applies a change to the current entry, and returns the result. With a rejection, it returns the entry that caused it.
func (s *Service) update(ctx context.Context, c change) (stored, error) {
	// The standby of a read-only cluster may have later entries, so even a repeated commit cannot be confirmed.
	if s.cfg.Topics.ReadOnly() {
		return stored{}, catalog.ErrReadOnly
	}
	for old, guessed := c.guess, c.guess.Exists() && c.guess.Name == c.name; ; guessed = false {
		var err error
		if !guessed {
			old, err = s.store.read(ctx, c.name)
		}
		if err == nil && old.Exists() && old.Timeline != s.cfg.Topics.Timeline() {
			err = s.cfg.Control.Barrier(ctx) // the entry may be newer than the local catalog
		}
		if err != nil {
			return stored{}, err
		}
		if next, err := c.apply(old.Entry, s.env()); next.Revision != old.Revision {
			if now, err := s.save(ctx, old, next, c.outcome); !errors.Is(err, errConflict) {
				return now, err
			}
		} else if !guessed {
			return old, err
		}
	}
}

var errDiskFull = status.New(status.DiskFull, "the disk is full, so Kafka transactions can only be ended: free some space")

// save stores a transition. The cache may use the disk's reserve, so that readers do not wait behind a transaction that cannot end. Other
// transitions are kept out of it, because the retries of waiting producers would use it up.
func (s *Service) save(ctx context.Context, old stored, next kafkatxn.Entry, outcome string) (stored, error) {
	if t := s.store.topic(); t != nil && !next.Decided() && t.DiskFull() {
		return stored{}, errDiskFull
	}
	if !old.Exists() {
		if err := s.admitID(ctx, next.Tenant); err != nil {
			return stored{}, err
		}
	}
	now, err := s.store.replace(ctx, old, next)
	if err == nil && next.Decided() {
		s.decisions.WithLabelValues(outcome).Inc()
		if outcome == timedOut {
			s.cfg.Log.Warn("aborted a kafka transaction that timed out or was open at a restore",
				"tenant", next.Tenant, "identity", next.Identity, "transactional_id", next.ID, "timeout", next.Timeout)
		}
	}
	return now, err
}

// complete writes the markers of a decided transaction, and then finishes its entry (X5). It returns a guess for the next change.
func (s *Service) complete(ctx context.Context, e stored) (stored, error) {
	if err := s.send(ctx, e.Txn, e.Phase.Marker(), e.Participants); err != nil {
		return stored{}, fmt.Errorf("%w: %w", kafkatxn.ErrMarkersPending, err)
	}
	now, err := s.store.replace(ctx, e, e.Finish(s.env()))
	if errors.Is(err, errConflict) {
		return stored{}, nil // the only change to a decided entry is to finish it
	}
	return now, err
}
