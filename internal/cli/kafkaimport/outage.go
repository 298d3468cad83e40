package kafkaimport

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/status"
)

// resumeInterval is the pause before each attempt to resume after an outage.
const resumeInterval = time.Second

// CatchUpThroughOutages is like CatchUp, but warns of each outage of Quire and waits for its end.
func (im *Import) CatchUpThroughOutages(ctx context.Context) error {
	for {
		err := im.CatchUp(ctx)
		if !isOutage(err) || ctx.Err() != nil {
			return err
		}
		im.cfg.Warn("still trying: %v", err)
		for isOutage(err) {
			if err = sleep(ctx, resumeInterval); err == nil {
				err = im.resume(ctx)
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
		if err != nil {
			return im.explain(err)
		}
	}
}

func isOutage(err error) bool {
	switch status.CodeOf(err) {
	case status.Unavailable, status.Overloaded, status.Timeout, status.Unknown, status.NoQuorum:
		return true
	}
	return false
}

// resume continues from the stored checkpoint as a new run would, but does not take the import over from another run.
func (im *Import) resume(ctx context.Context) error {
	im.Close()
	next := *im // Status must keep working if this fails
	next.offsets = nil
	if err := next.reload(ctx); err != nil {
		return err
	}
	err := next.openWriter(ctx)
	if err == nil {
		err = next.readBack(ctx)
	}
	if err != nil {
		next.Close()
		return err
	}
	*im = next
	return nil
}

// reload loads the checkpoint and saves it again, which cancels a save of this run that is still in flight.
func (im *Import) reload(ctx context.Context) error {
	for {
		state, err := im.store.load(ctx)
		if err != nil {
			return err
		}
		if state == nil || state.Run != im.state.Run {
			return errTakenOver
		}
		im.state = state
		if err := im.store.save(ctx, state); !errors.Is(err, errTakenOver) {
			return err
		}
	}
}
