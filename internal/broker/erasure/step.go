package erasure

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// This file takes the steps that a node requests for an erasure. That node repeats a request until the step is complete.

// step serves rpc.EraseStep. The payload of a sweep is one byte if this node has done it. That of a compaction lists
// the finished ranges as varints.
func (e *Eraser) step(ctx context.Context, q *quirev1.EraseStepRequest) (res *quirev1.EraseStepResponse, payload []byte, err error) {
	res = &quirev1.EraseStepResponse{NowUs: int64(e.cfg.Clock.Timestamp())}
	if q.Step == quirev1.EraseStepRequest_STEP_UNSPECIFIED {
		return res, nil, nil
	}
	if err := e.cfg.Control.Barrier(ctx); err != nil {
		return nil, nil, err
	}
	switch cutoff := ident.Timestamp(q.BeforeUs); {
	case q.Step == quirev1.EraseStepRequest_STEP_SWEEP:
		var swept bool
		if swept, err = e.cfg.Sweep(ctx); swept {
			payload = []byte{1}
		}
	case e.cfg.Clock.Timestamp() <= cutoff:
		res.Pending = "waiting for the node's clock to pass the time of the request"
	case q.Step == quirev1.EraseStepRequest_STEP_COMPACT:
		p := e.compact(cutoff)
		res.Pending, res.Retained = p.pending(), p.retained
		for _, id := range p.finished {
			payload = binary.AppendUvarint(payload, uint64(id))
		}
	default:
		res.Pending, err = e.awaitWipe(ctx, cutoff)
		if dir, some := e.cfg.Store.Quarantined(); some {
			res.Retained = []*quirev1.RetainedData{{Reason: fmt.Sprintf("`quire doctor --repair` has set files aside in %s: delete that directory", dir)}}
		}
	}
	return res, payload, err
}

// wipeJob is the third step of the erasure with a cutoff. It outlasts requests, so that a slow disk finishes it too.
type wipeJob struct {
	cutoff ident.Timestamp
	done   chan struct{}
	err    error
}

// wipeWait is how long a request waits for a wipe before it reports that the wipe is in progress.
const wipeWait = time.Second

// awaitWipe starts the wipe for a cutoff, unless it is running or complete, and waits briefly. All nodes must have finished the
// second step, so a wipe for a later cutoff serves as well.
func (e *Eraser) awaitWipe(ctx context.Context, cutoff ident.Timestamp) (pending string, err error) {
	job := e.wipeFor(cutoff)
	timer := time.NewTimer(wipeWait)
	defer timer.Stop()
	select {
	case <-job.done:
		e.mu.Lock()
		defer e.mu.Unlock()
		if job.err != nil && e.wipe == job {
			e.wipe = nil // the next request tries again
		}
		return "", job.err
	case <-timer.C:
	case <-ctx.Done():
	}
	return "deleting segments and wiping the journal", nil
}

func (e *Eraser) wipeFor(cutoff ident.Timestamp) *wipeJob {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.wipe != nil && cutoff <= e.wipe.cutoff && e.wipe.cutoff <= e.cfg.Clock.Timestamp() {
		return e.wipe
	}
	job := &wipeJob{cutoff: cutoff, done: make(chan struct{})}
	e.wipe = job
	e.cfg.Topics.SpawnOr(func() {
		defer close(job.done)
		ctx, cancel := context.WithTimeout(e.ctx, jobTimeout)
		defer cancel()
		if job.err = e.awaitDeletions(ctx); job.err == nil {
			job.err = e.cfg.Store.Wipe(ctx)
		}
	}, func() {
		job.err = rpc.ErrClosed
		close(job.done)
	})
	return job
}
