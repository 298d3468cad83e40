package client

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/status"
)

// handlerTxs holds the transactions of one call of a handler. An abandoned handler keeps using them, so each call has its own.
type handlerTxs struct {
	tx, failureTx Tx
	failureMu     sync.Mutex
}

// handle calls the handler of a job until it succeeds or fails through the job's fault, and settles the job. That may continue
// on another goroutine. pauses is the number of earlier calls.
func (p *processor) handle(j *heldJob, pauses int) {
	txs := new(handlerTxs)
	txs.failureTx.mu = &txs.failureMu
	call := p.worker.newCall(p.values, func(err error) {
		switch {
		case !isWaitError(err):
			p.settle(j, txs, err)
		case p.worker.pause(&j.ctx, err, pauses):
			go p.handle(j, pauses+1)
		default:
			p.settle(j, txs, errWorkerStopped)
		}
	})
	if j.call.Store(call); j.ctx.Err() != nil {
		call.ctx.cancel()
	}
	call.run(func(ctx context.Context) error {
		job := j.Job
		job.Tx, job.FailureTx = &txs.tx, &txs.failureTx
		return p.handler(ctx, job)
	})
}

// settle reports the result of a job's handler to the queue.
func (p *processor) settle(j *heldJob, txs *handlerTxs, err error) {
	j.settling.Store(true)
	lost := j.ctx.Err() != nil
	if err == nil && !lost && txs.tx.empty() {
		j.batch.ack(j.Receipt)
		return
	}
	// The worker stays busy until the result is stored, so that its next job sees the effects of this one.
	j.batch.skip()
	switch {
	case lost, errors.Is(err, errWorkerStopped):
		err = p.release(j.Receipt) // a canceled job keeps its slot and its key until then
	case err == nil:
		err = p.commit(j, txs)
	default:
		err = p.settleFailure(j, txs, err)
	}
	if status.CodeOf(err) != status.StaleReceipt {
		p.logUnsettled(1, err)
	} else if !lost {
		p.worker.log.lostLease(&j.Job)
	}
	if err := p.worker.checkAbandoned(); err != nil {
		p.fail(err)
	}
	p.held.freeWorkers(1)
	p.forget(j.Receipt)
}

// ack acknowledges jobs that have no effects. Their workers can take the next jobs meanwhile.
func (p *processor) ack(receipts []string) {
	p.held.freeWorkers(len(receipts))
	err := p.send(context.Background(), func(ctx context.Context) error { return p.q.Ack(ctx, receipts...) })
	// A refused ack proves no loss, because the handler may have nacked or rejected the job itself.
	if status.CodeOf(err) != status.StaleReceipt {
		p.logUnsettled(len(receipts), err)
	}
	p.forget(receipts...)
}

// commit commits the transaction of a handler that has succeeded. A nack or release afterwards is safe even if the
// transaction's outcome is unknown: if it did commit, the queue refuses them.
func (p *processor) commit(j *heldJob, txs *handlerTxs) error {
	err := p.send(&j.ctx, func(ctx context.Context) error { return p.q.Commit(asSingleCall(ctx), &txs.tx, j.Receipt) })
	switch code := status.CodeOf(err); {
	case err == nil, code == status.StaleReceipt, p.worker.lastRequests.Err() != nil:
		return err
	case code == status.ConditionFailed:
		p.worker.log.jobError(slog.LevelDebug, "quire: the condition of a job's transaction failed", &j.Job, err)
		return nil
	case isSetupError(err):
		return p.stopForSetup(j, err)
	case isWaitError(err):
		return p.release(j.Receipt)
	}
	return p.settleFailure(j, txs, err)
}

// stopForSetup stops the worker and releases a job whose transaction was rejected as every other one would be.
func (p *processor) stopForSetup(j *heldJob, err error) error {
	p.worker.log.jobError(slog.LevelError, "quire: a transaction was rejected, so the worker stops and releases its job", &j.Job, err)
	p.fail(err) // first, so that this worker does not get the job again
	return p.release(j.Receipt)
}

// settleFailure nacks, rejects or snoozes a job according to its error, together with the effects of its FailureTx.
func (p *processor) settleFailure(j *heldJob, txs *handlerTxs, cause error) error {
	f, tx := failureOf(cause, j.Attempt), txs.failureTx.snapshot()
	if f.Kind != FailureSnooze {
		job := j.Job
		job.Tx, job.FailureTx, job.LastAttempt = tx, tx, job.LastAttempt || f.Kind == FailureReject
		p.worker.log.jobFailed(&job, cause)
		p.callFailureHook(&j.ctx, job, cause)
		tx = tx.snapshot()
	}
	if !tx.empty() {
		err := p.send(&j.ctx, func(ctx context.Context) error { return p.q.CommitFailure(asSingleCall(ctx), tx, f, j.Receipt) })
		switch code := status.CodeOf(err); {
		case err == nil, code == status.StaleReceipt, p.worker.lastRequests.Err() != nil:
			return err
		case isWaitError(err):
			return p.release(j.Receipt) // the attempt is repeated, so that the failure does not lose its effects
		case code == status.Unknown: // the lease has ended, so a plain failure would be refused too
			return err
		case isSetupError(err) && code != status.NotSupported: // workers keep running during an upgrade
			return p.stopForSetup(j, err)
		default:
			p.worker.log.jobError(slog.LevelError, "quire: a job's failure transaction was rejected, so its effects are discarded", &j.Job, err)
			if code == status.ConditionFailed { // the queue has applied the failure itself
				return nil
			}
			f = withRejection(f, err, j.Attempt)
		}
	}
	return p.send(&j.ctx, func(ctx context.Context) error { return p.sendFailure(ctx, f, j.Receipt) })
}

// withRejection returns the failure that replaces f after its effects were rejected. A snooze becomes a nack, because only
// a failed attempt leaves an error on the job. The rejection comes first, so that truncation keeps it.
func withRejection(f Failure, rejection error, attempt int) Failure {
	if f.Kind == FailureSnooze {
		f = failureOf(errors.New("snoozed"), attempt)
	}
	f.Reason = "the failure transaction was rejected (" + reasonOf(rejection) + "): " + f.Reason
	return f
}

// failureOf returns what a handler's error asks of the queue.
func failureOf(err error, attempt int) Failure {
	if errors.Is(err, ErrReject) {
		return Failure{Kind: FailureReject, Reason: reasonOf(err)}
	}
	if e, ok := errors.AsType[*SnoozeError](err); ok {
		return Failure{Kind: FailureSnooze, Delay: max(e.Delay, time.Millisecond)}
	}
	if e, ok := errors.AsType[*retryAfterError](err); ok {
		return Failure{Kind: FailureNack, Reason: reasonOf(err), Delay: e.delay}
	}
	return Failure{Kind: FailureNack, Reason: reasonOf(err), DefaultDelay: backoff.Policy{Min: firstBackoff, Max: lastBackoff}.Delay(attempt)}
}

func (p *processor) callFailureHook(held context.Context, job Job, cause error) {
	if p.cfg.onFailure == nil {
		return
	}
	err := p.worker.call(held, func(ctx context.Context) error {
		(*p.cfg.onFailure)(ctx, job, cause)
		return nil
	})
	if err != nil {
		p.worker.log.jobError(slog.LevelError, "quire: the failure hook did not finish", &job, err)
	}
}

// sendFailure applies a failure that has no effects. With a broker that is too old to snooze, a snooze uses an attempt.
func (p *processor) sendFailure(ctx context.Context, f Failure, receipt string) error {
	switch {
	case f.Kind == FailureReject:
		return p.q.RejectWithReason(ctx, f.Reason, receipt)
	case f.Kind == FailureSnooze:
		if err := p.q.Snooze(ctx, f.Delay, receipt); status.CodeOf(err) != status.NotSupported {
			return err
		}
		return p.q.NackWithReason(ctx, Snooze(f.Delay).Error(), f.Delay, receipt)
	case f.Delay > 0:
		return p.q.NackWithReason(ctx, f.Reason, f.Delay, receipt)
	}
	return p.q.nackByDefault(ctx, f.Reason, f.DefaultDelay, receipt)
}

// releaseUnstarted releases the jobs of a claim that has returned after the worker began to stop.
func (p *processor) releaseUnstarted(jobs []Job) {
	if len(jobs) == 0 {
		return
	}
	receipts := make([]string, len(jobs))
	for i := range jobs {
		receipts[i] = jobs[i].Receipt
	}
	p.logUnsettled(len(jobs), p.release(receipts...))
}

// release returns unfinished jobs to the queue. With a broker that is too old to release them, that uses an attempt.
func (p *processor) release(receipts ...string) error {
	return p.send(context.Background(), func(ctx context.Context) error {
		err := p.q.Release(ctx, receipts...)
		if code := status.CodeOf(err); code == status.NotSupported || code == status.InvalidArgument {
			return p.q.NackWithReason(ctx, errWorkerStopped.Error(), 0, receipts...)
		}
		return err
	})
}

// send performs a request that ends leases, and repeats it for as long as its failure is not the jobs' fault. The leases are
// extended meanwhile. Once the worker is stopping or held is done, send tries once more as a single call. If that fails too,
// the jobs are redelivered when their leases expire.
func (p *processor) send(held context.Context, request func(context.Context) error) error {
	stopping := p.worker.stopping
	for pauses := 0; stopping.Err() == nil; pauses++ {
		err := request(withLongRunning(stopping, 0))
		interrupted := stopping.Err() != nil && status.CodeOf(err) != status.ConditionFailed
		if err == nil || !interrupted && !isWaitError(err) {
			return err
		}
		if !p.worker.pause(held, err, pauses) {
			break
		}
	}
	return request(p.worker.lastRequests)
}

// logUnsettled logs the error, if any, of the request that was to settle n jobs.
func (p *processor) logUnsettled(n int, err error) {
	if err != nil {
		p.worker.log.limited(slog.LevelWarn, "quire: the queue has not confirmed the result of jobs, so they may run again", "jobs", n, "error", err)
	}
}
