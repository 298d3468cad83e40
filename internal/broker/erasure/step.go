package erasure

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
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
		p := e.compact(cutoff, q.ForKeys)
		res.Pending, res.Retained = p.pending(), p.retained
		for _, id := range p.finished {
			payload = binary.AppendUvarint(payload, uint64(id))
		}
	default:
		res.Pending, err = e.awaitWipe(ctx, e.wipeFor(cutoff, q.ForKeys))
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
	// failed is set once a request has received err. The next one tries again.
	failed atomic.Bool
}

// wipeWait is how long a request waits for a wipe before it reports that the wipe is in progress.
const wipeWait = time.Second

// awaitWipe waits briefly for a wipe.
func (e *Eraser) awaitWipe(ctx context.Context, job *wipeJob) (pending string, err error) {
	timer := time.NewTimer(wipeWait)
	defer timer.Stop()
	select {
	case <-job.done:
		job.failed.Store(job.err != nil)
		return "", job.err
	case <-timer.C:
	case <-ctx.Done():
	}
	return "deleting segments and wiping the journal", nil
}

// wipeFor starts the wipe for a cutoff, unless it is running or complete. All nodes must have finished the second step, so a wipe of
// deleted data for a later cutoff serves as well. The segments that an erasure of keys has dropped do not depend on the cutoff.
func (e *Eraser) wipeFor(cutoff ident.Timestamp, forKeys bool) *wipeJob {
	e.mu.Lock()
	defer e.mu.Unlock()
	latest := &e.wipe
	if forKeys {
		latest = &e.keyWipe
	}
	if j := *latest; j != nil && !j.failed.Load() && (cutoff == j.cutoff || !forKeys && cutoff < j.cutoff && j.cutoff <= e.cfg.Clock.Timestamp()) {
		return j
	}
	job := &wipeJob{cutoff: cutoff, done: make(chan struct{})}
	*latest = job
	e.cfg.Topics.SpawnOr(func() {
		defer close(job.done)
		ctx, cancel := context.WithTimeout(e.ctx, jobTimeout)
		defer cancel()
		if job.err = e.awaitDeletions(ctx); job.err == nil {
			job.err = e.cfg.Store.Wipe(ctx)
		}
		if job.err == nil && forKeys && e.cfg.Tier != nil {
			job.err = e.cfg.Tier.AwaitRetiredUploads(ctx)
		}
	}, func() {
		job.err = rpc.ErrClosed
		close(job.done)
	})
	return job
}
