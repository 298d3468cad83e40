package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// storeMaintenanceInterval is how often a loaded queue checks its entries in the store of dead letters.
const storeMaintenanceInterval = 30 * time.Second

// queue is the session.Handler of a queue, or of one shard of a queue. It connects the parts, and passes each request to
// one of them.
type queue struct {
	q *instance

	shards       shardSet
	sharder      sharder
	balancer     balancer
	rescuer      rescuer
	payloads     payloads
	waiting      waitingJobs
	reader       logReader
	mover        letterMover
	counter      letterCounter
	dead         deadLetters
	claims       claims
	settler      settler
	transactions transactions
	redriver     redriver
	jobControl   jobControl
	jobs         jobs
	missed       missedRecords
	describer    describer
	peeker       peeker
	controls     controls
	resetter     resetter
	importer     importer
	superseded   supersededJobs
	keyEraser    keyEraser
	remover      remover

	// storesMaintained is when maintainStores last did its work.
	storesMaintained time.Time
}

// NewSession implements session.Service.
func (svc *Service) NewSession(own *session.Session) (session.Handler, session.Outbox) {
	q := &instance{
		env: svc.env, b: svc.b, svc: svc, own: own, topic: own.Topic, name: own.Name, key: own.Key, part: own.Part, mu: own.Mutex(),
		receipts: newReceipts(own.Key), prefetch: prefetchBuffer{memory: &svc.ahead},
		began: time.Now(), used: time.Now(), changed: make(chan struct{}),
	}
	q.work, q.stopWork = context.WithCancel(svc.env.Ctx)
	h := &queue{q: q, storesMaintained: time.Now()}
	inbox := &h.waiting.inbox
	q.letters = letterStore{q}
	h.shards = shardSet{q: q}
	h.sharder = sharder{q: q}
	h.balancer = balancer{q: q, shards: &h.shards}
	h.rescuer = rescuer{q: q, recovering: newRequestLock()}
	h.payloads = payloads{q: q, runs: &h.waiting.runs, inbox: inbox, rescuer: &h.rescuer}
	h.payloads.outages = outages{q: q, readFully: h.payloads.read}
	h.waiting.init(q, &h.payloads, h.reader.useFreedSlots)
	h.reader = logReader{q: q, waiting: &h.waiting}
	settling := newRequestLock()
	h.mover = letterMover{q: q, shards: &h.shards, settling: settling}
	h.counter = letterCounter{q: q, shards: &h.shards, settling: settling}
	h.dead = deadLetters{q: q, counter: &h.counter, payloads: &h.payloads}
	h.dead.job = h.dead.newJob(h.reader.useFreedSlots)
	h.claims = claims{q: q, recaller: &h.waiting.recaller, sharder: &h.sharder, payloads: &h.payloads, inbox: inbox, reader: &h.reader}
	h.claims.undelivered = map[*claimRequest][]rq.Lease{}
	h.settler = settler{q: q, dead: &h.dead}
	h.transactions = transactions{q: q, reader: &h.reader, dead: &h.dead}
	h.transactions.pending = svc.relays.NewPending(own, &h.transactions)
	h.redriver = redriver{q: q, shards: &h.shards, inbox: inbox, dead: &h.dead, mover: &h.mover, counter: &h.counter, settling: settling}
	h.jobControl = jobControl{q: q, inbox: inbox, recaller: &h.waiting.recaller, payloads: &h.payloads, reader: &h.reader}
	h.jobs = jobs{q: q, shard: &h.jobControl, dead: &h.dead, redriver: &h.redriver}
	h.missed = missedRecords{q: q, shards: &h.shards, payloads: &h.payloads, reader: &h.reader}
	h.describer = describer{
		q: q, shards: &h.shards, payloads: &h.payloads, missed: &h.missed,
		toDead: h.dead.job, waiting: &h.waiting, pending: h.transactions.pending,
	}
	h.peeker = peeker{q: q, inbox: inbox, runs: &h.waiting.runs, payloads: &h.payloads}
	h.controls = controls{q: q, shards: &h.shards, balancer: &h.balancer, reader: &h.reader, missed: &h.missed}
	h.resetter = resetter{q: q, shards: &h.shards, dead: &h.dead, describer: &h.describer, preparing: newRequestLock()}
	runs, keeper := &h.waiting.runs, &h.waiting.keeper
	h.importer = importer{q: q, runs: runs, merger: keeper.merger, counter: &h.counter, settling: settling}
	h.superseded = supersededJobs{q: q, runs: runs, merger: keeper.merger, reader: &h.reader}
	h.keyEraser = keyEraser{
		q: q, shards: &h.shards, payloads: &h.payloads, reader: &h.reader,
		pages:   pageEraser{q: q, runs: runs, merger: keeper.merger, sweeper: keeper.sweeper},
		letters: letterEraser{q: q, inbox: inbox, counter: &h.counter, settling: settling},
	}
	h.remover.q, h.remover.shards = q, &h.shards
	return h, h.transactions.pending
}

// Serve implements session.Handler.
func (h *queue) Serve(ctx context.Context, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		return h.claims.serve(ctx, m)
	case *quirev1.SettleRequest:
		return h.settler.serve(ctx, m)
	case *quirev1.CommitRequest:
		return h.transactions.commit(ctx, m)
	case *quirev1.DescribeQueueRequest:
		h.counter.awaitFirst(ctx)
		return h.describer.describe(ctx)
	case *quirev1.PeekQueueRequest:
		return h.peeker.peekByReason(ctx, m)
	case *quirev1.JobRequest:
		return h.jobs.serve(ctx, m)
	case *quirev1.AlterQueueRequest:
		if len(m.RestoredJobs) > 0 {
			return &quirev1.AlterQueueResponse{}, h.importer.serve(ctx, m)
		}
		return h.controls.alter(ctx, m)
	case *quirev1.PauseRequest:
		return h.controls.pause(ctx, m)
	case *quirev1.ResetQueueRequest:
		return h.resetter.reset(ctx, m)
	case *quirev1.PreviewResetRequest:
		return h.resetter.preview(ctx, m)
	case *quirev1.ListDeadLettersRequest:
		return h.dead.list(ctx, m)
	case *quirev1.CountDeadReasonsRequest:
		if m.Retrying {
			return h.peeker.countReasons(ctx, m)
		}
		return h.dead.countReasons(ctx, m)
	case *quirev1.SettleDeadLettersRequest:
		return h.redriver.settle(ctx, m)
	case *quirev1.SettleDeadByReasonRequest:
		return h.redriver.settleByReason(ctx, m)
	case *peerpb.QueuePartRequest:
		return h.servePart(ctx, m)
	}
	return nil, coord.ErrUnexpectedRequest
}

// servePart handles an internal request for one shard of a queue, sent by another shard or by a broker that routes client
// requests.
func (h *queue) servePart(ctx context.Context, m *peerpb.QueuePartRequest) (out *peerpb.QueuePartResponse, err error) {
	out = &peerpb.QueuePartResponse{}
	switch m.Kind {
	case peerpb.QueuePartRequest_KIND_WAIT:
		err = h.claims.watch(ctx)
	case peerpb.QueuePartRequest_KIND_FOLLOW:
		err = h.shards.syncWithFirstPart(ctx)
	case peerpb.QueuePartRequest_KIND_DESCRIBE:
		err = h.describer.describeShard(ctx, out)
	case peerpb.QueuePartRequest_KIND_USAGE:
		err = h.balancer.reportUsage(ctx, out)
	case peerpb.QueuePartRequest_KIND_CHECK_EMPTY:
		err = h.controls.checkShardEmpty()
	case peerpb.QueuePartRequest_KIND_COUNT_DEAD:
		out.Dead, err = h.dead.count(ctx)
	case peerpb.QueuePartRequest_KIND_CLEAR_MISSED:
		err = h.missed.clearOwn(ctx)
	case peerpb.QueuePartRequest_KIND_RELEASE_DEAD:
		err = h.redriver.release(ctx, m.DeadLetters)
	case peerpb.QueuePartRequest_KIND_ERASE_TRIMMED:
		err = h.erase(ctx)
	case peerpb.QueuePartRequest_KIND_ERASE_KEYS:
		err = h.keyEraser.serve(ctx, m.Erasure)
	default:
		return nil, coord.ErrUnexpectedRequest
	}
	return out, err
}

// Maintain expires leases, restarts background work, saves unsaved state, and unloads the queue if it is idle.
func (h *queue) Maintain() {
	q := h.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.own.Err() != nil {
		return
	}
	if h.remover.resume() {
		return
	}
	h.shards.resume()
	h.sharder.shardIfBusy()
	h.balancer.maintain()
	h.resetter.startSweep()
	q.keepErrors()
	q.state.ExpireConsumers(q.now())
	if q.state.ExpireOverrides(q.b.Now()) {
		q.own.MarkUnsaved()
	}
	before := q.dispatcher.Mark()
	q.state.Expire(q.now())
	// This call also moves the records that the previous coordinator did not finish moving.
	h.dead.submit()
	h.dead.job.retryHeld()
	h.waiting.maintain()
	q.wakeIfUnblocked(before)
	h.reader.maintain()
	h.mover.maintain()
	h.counter.maintain()
	h.maintainStores()
	if t := q.svc.topicOf(q.key); t != nil {
		h.superseded.maintain(t)
		h.keyEraser.maintain(t)
	}
	if q.own.Unsaved() || q.state.HasUnstoredExpiry() || q.state.HasUnstoredLeases() {
		_ = q.own.Save()
		return
	}
	if q.state.Leased() == 0 && !q.own.Saving() && !h.busy() && time.Since(q.used) > coord.IdleTimeout {
		q.own.Close(coord.ErrNotCoordinator)
	}
}

// busy reports whether unloading the queue would interrupt background work. The caller must hold q.mu.
func (h *queue) busy() bool {
	return h.waiting.busy() || h.mover.task.running || h.keyEraser.task.running
}

// maintainStores periodically looks for redriven records that the queue was not notified of, and deletes the rescued
// copies of finished records. The caller must hold q.mu.
func (h *queue) maintainStores() {
	if time.Since(h.storesMaintained) < storeMaintenanceInterval {
		return
	}
	h.storesMaintained = time.Now()
	if h.q.letters.isKnown() {
		h.waiting.inbox.expect()
		h.waiting.inbox.start()
	}
	if h.q.b.KnowsStateStore(rescueTopic) {
		h.rescuer.startCleanUp()
	}
}
