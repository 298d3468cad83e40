package kafkatxns

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// Resolve is called by a participant in which t is open (X6). It completes a decided transaction, and aborts one that is overdue or
// belongs to another timeline. That sends markers to the caller too, which must therefore hold no lock.
//
// It returns Abort if the caller must apply that marker itself, and otherwise 0. The transaction is then finished or forgotten, so
// either the caller has received the real marker in the meantime, or a late Begin has opened it again.
func (s *Service) Resolve(ctx context.Context, t kafkatxn.Txn) (kafkatxn.Step, error) {
	e, err := s.intervene(ctx, t, timedOut, kafkatxn.Entry.Expire)
	if err != nil || e.Holds(t) && e.Unfinished() {
		return 0, err
	}
	return kafkatxn.Abort, nil
}

// Abort aborts t and fences its producer, unless t is decided already. It returns the outcome once all participants have it, or 0 if
// the entry has moved on and no longer knows it.
func (s *Service) Abort(ctx context.Context, t kafkatxn.Txn) (outcome kafkatxn.Step, err error) {
	e, err := s.intervene(ctx, t, fenced, kafkatxn.Entry.Fence)
	if errors.Is(err, kafkatxn.ErrMarkersPending) {
		err = status.New(status.Unknown, "%s", err.Error())
	}
	if err != nil || !e.Holds(t) {
		return 0, err
	}
	return e.Phase.Marker(), nil
}

// intervene applies a transition to the current entry if that still holds t, and returns the result. If t is then decided, it also
// completes it.
func (s *Service) intervene(
	ctx context.Context, t kafkatxn.Txn, outcome string, transition func(kafkatxn.Entry, kafkatxn.Env) kafkatxn.Entry,
) (kafkatxn.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	e, err := s.update(ctx, change{name: t.Name, outcome: outcome, apply: func(e kafkatxn.Entry, env kafkatxn.Env) (kafkatxn.Entry, error) {
		if e.Holds(t) {
			e = transition(e, env)
		}
		return e, nil
	}})
	if err == nil && e.Holds(t) && e.Decided() {
		_, err = s.complete(ctx, e)
	}
	return e.Entry, err
}
