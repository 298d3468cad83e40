package queues

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Route sends the claims and acknowledgements of this broker's clients to the shards of a queue. It is only a
// cache: a shard rejects requests whose sender assumed the wrong number of shards.
type Route struct {
	svc *Service
	session.Target
	// used is guarded by Service.mu.
	used time.Time

	mu    sync.Mutex
	parts []partHint
	// next is the index of the queue shard that the next claim tries first, in round-robin order.
	next int
	// changed is closed and replaced when a background long poll on an empty queue shard returns, to wake the
	// waiting claims.
	changed chan struct{}
}

// partHint is what this broker last learned about one shard of a queue: whether it was empty, and whether the
// call failed.
type partHint struct {
	// watched is true if the queue shard was empty and a background long poll is waiting for it to have
	// records. err is the error of the last call to the shard.
	watched bool
	err     error
}

var errRerouted = status.New(status.Unavailable, "the queue was split into shards or deleted while the request was in progress")

// IsRoutable reports whether a request is a claim or an acknowledgement, which may go to any shard of a queue.
// All other requests go to the first shard.
func IsRoutable(m wire.Message) bool { return wire.TraitsOf(m).Shards == wire.AnyShard }

// RouteOf returns the cached routing state of a sharded queue, or nil if the queue is not known to be sharded.
func (svc *Service) RouteOf(key []byte) *Route {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	r := svc.routes[string(key)]
	if r != nil {
		r.used = time.Now()
	}
	return r
}

// Reroute reads from the directory which state store holds a queue and how many shards it has, and updates the cached
// routing state. It returns the queue's route if the queue is sharded. If the directory does not respond, the route is
// left unchanged.
func (svc *Service) Reroute(ctx context.Context, s *session.Target) *Route {
	entry, err := svc.dir.Refresh(ctx, s.Key, s.StoreNumber)
	key, parts := string(s.Key), rq.LayoutOf(entry.State).Of
	svc.mu.Lock()
	defer svc.mu.Unlock()
	switch r := svc.routes[key]; {
	case err != nil:
	case parts == 0:
		delete(svc.routes, key)
	case r == nil || len(r.parts) != parts:
		svc.routes[key] = &Route{svc: svc, Target: *s, used: time.Now(), parts: make([]partHint, parts), changed: make(chan struct{})}
	}
	return svc.routes[key]
}

// ForgetRoutes drops the routing state of sharded queues that have been unused for coord.IdleTimeout.
func (svc *Service) ForgetRoutes() {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	maps.DeleteFunc(svc.routes, func(_ string, r *Route) bool { return time.Since(r.used) > coord.IdleTimeout })
}

// callPart sends a request to one shard of a queue, without retrying.
func (svc *Service) callPart(ctx context.Context, s session.Target, part rq.Part, t wire.Type, m wire.Message) (_ wire.Message, err error) {
	s.Part, s.StoreNumber, s.Creates = part, part.Number, false
	if s.Store, err = svc.dir.Store(ctx, part.Number); err != nil {
		return nil, err
	}
	return svc.sessions.Send(ctx, &s, t, m)
}

// locateShard returns the target of a shard of a queue whose stored state has just been read. A queue that is not sharded has one
// shard, in whichever store that read has found it.
func (svc *Service) locateShard(ctx context.Context, to session.Target, part rq.Part) (_ session.Target, err error) {
	if part.Of > 1 {
		to.Part, to.StoreNumber = part, part.Number
	} else {
		to.StoreNumber, _ = svc.dir.Hint(to.Key)
	}
	to.Store, err = svc.dir.Store(ctx, to.StoreNumber)
	return to, err
}

func (r *Route) call(ctx context.Context, number int, t wire.Type, m wire.Message) (wire.Message, error) {
	answer, err := r.svc.callPart(ctx, r.Target, rq.Part{Number: number, Of: len(r.parts)}, t, m)
	if status.CodeOf(err) == status.ReaderNotFound {
		err = errRerouted
	}
	return answer, err
}

// Serve routes a claim, or a request to ack, nack, reject or extend leases, to the queue's shards.
func (r *Route) Serve(ctx context.Context, m wire.Message) (wire.Message, error) {
	if claim, ok := m.(*quirev1.ClaimRequest); ok {
		return r.claim(ctx, claim)
	}
	if commit, ok := m.(*quirev1.CommitRequest); ok {
		return r.commit(ctx, commit)
	}
	return r.settle(ctx, m.(*quirev1.SettleRequest))
}

// claim returns records from one shard of the queue, trying the shards round-robin so that none starves. A
// claim never blocks at a shard, where it would miss the records of the others. Instead, one background long
// poll per empty shard wakes all claims that are waiting on this broker.
func (r *Route) claim(ctx context.Context, m *quirev1.ClaimRequest) (wire.Message, error) {
	if _, err := parseClaim(m); err != nil {
		return nil, err
	}
	until := time.Now().Add(time.Duration(m.WaitMs) * time.Millisecond)
	now := &quirev1.ClaimRequest{
		Topic: m.Topic, Queue: m.Queue, Max: m.Max, LeaseMs: m.LeaseMs, Consumer: m.Consumer,
		MaxBytes: m.MaxBytes, AcceptFewer: m.AcceptFewer, Worker: m.Worker,
	}
	clock := StartWaitClock(m)
	wait := r.svc.BeginWait(ctx, m)
	defer wait.Close()
	var asked [rq.MaxParts]bool
	var failed error
	for ctx.Err() == nil {
		if wait.Ended() {
			return &quirev1.ClaimResponse{Ended: true}, nil
		}
		left := time.Until(until)
		number, changed := r.choose(&asked, left <= 0)
		switch {
		case number >= 0:
			now.WaitedMs = clock.WaitedMs()
			answer, err := r.call(ctx, number, wire.TypeClaimRequest, now)
			if err == nil && answer.(*quirev1.ClaimResponse).NeededBytes > 0 {
				r.tryFirst(number)
			}
			if ctx.Err() != nil || err == nil && ClaimIsDone(answer.(*quirev1.ClaimResponse)) {
				return answer, err
			}
			if asked[number] = true; err != nil {
				failed = err
			}
			r.markEmpty(number, err)
		case left <= 0 || failed != nil:
			return &quirev1.ClaimResponse{}, failed
		case r.svc.RouteOf(r.Key) != r:
			return nil, errRerouted
		default:
			if err := r.svc.env.Await(wait.Ctx, changed, left); err != nil && !wait.Ended() {
				return nil, err
			}
		}
	}
	return nil, coord.Canceled(ctx)
}

// choose returns the queue shard that a claim should try next, or -1 and a channel to wait on. A shard found
// empty is normally skipped while a background long poll watches it. When the claim's wait is over, every shard
// is tried once anyway, because the long poll may not yet have reported a record whose append was already
// acknowledged.
func (r *Route) choose(asked *[rq.MaxParts]bool, over bool) (number int, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	number = -1
	for i := range r.parts {
		n := (r.next + i) % len(r.parts)
		p := &r.parts[n]
		if p.err != nil {
			r.watch(n) // probe in the background, so that claims do not wait for an unreachable broker
		}
		switch {
		case over && asked[n]:
		case !p.watched:
			r.next = n + 1
			return n, nil
		case over && (number < 0 || p.err == nil):
			number = n
		}
	}
	return number, r.changed
}

// tryFirst sends the next claim to the given shard again. Otherwise a shard with large records would starve, because
// round-robin would send each repeated claim to the following shard.
func (r *Route) tryFirst(number int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.next = number
}

// markEmpty notes that a queue shard returned no records or an error, and starts a background long poll on it.
func (r *Route) markEmpty(number int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parts[number].err = err
	r.watch(number)
}

// watch starts a background long poll that ends when the queue shard has a record to deliver. The caller must
// hold r.mu.
func (r *Route) watch(number int) {
	if r.parts[number].watched {
		return
	}
	r.parts[number].watched = true
	r.svc.env.Go(func() {
		_, err := r.call(r.svc.env.Ctx, number, coord.TypeQueuePart, partRequest(&r.Target, peerpb.QueuePartRequest_KIND_WAIT))
		if err != nil {
			r.svc.Reroute(r.svc.env.Ctx, &r.Target)
			_ = r.svc.env.Await(r.svc.env.Ctx, nil, coord.PollInterval)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.parts[number] = partHint{err: err}
		close(r.changed)
		r.changed = make(chan struct{})
	})
}

// settle groups a request's receipts by the queue shard that issued them, sends the groups concurrently and
// merges the responses.
func (r *Route) settle(ctx context.Context, m *quirev1.SettleRequest) (wire.Message, error) {
	if err := checkReceipts(m); err != nil {
		return nil, err
	}
	var indexes, refused [rq.MaxParts][]uint32
	for i, receipt := range m.Receipts {
		number := slotOfReceipt(receipt).Part(len(r.parts))
		indexes[number] = append(indexes[number], uint32(i))
	}
	var settling errgroup.Group
	var transient atomic.Bool // some shard has failed in a way that a retry may fix
	for number, some := range indexes {
		if len(some) == len(m.Receipts) {
			return r.call(ctx, number, wire.TypeSettleRequest, m)
		}
		if len(some) > 0 {
			settling.Go(func() (err error) {
				refused[number], err = r.settleSome(ctx, number, m, some)
				if err != nil && !status.IsPermanent(err) {
					transient.Store(true)
				}
				return err
			})
		}
	}
	switch err := settling.Wait(); {
	case status.CodeOf(err) == status.InvalidArgument: // every shard rejects an invalid request in the same way
		return nil, err
	case err != nil:
		unknown := status.New(status.Unknown, "some of the records may not have been acknowledged: %w", err)
		unknown.Permanent = !transient.Load()
		return nil, unknown
	}
	out := &quirev1.SettleResponse{Refused: slices.Concat(refused[:]...)}
	slices.Sort(out.Refused)
	return out, nil
}

// settleSome sends the receipts at the given indexes to one queue shard and returns the indexes of those that
// it rejects. It retries internally, so that the other shards do not receive their receipts twice.
func (r *Route) settleSome(ctx context.Context, number int, m *quirev1.SettleRequest, indexes []uint32) (refused []uint32, err error) {
	some := &quirev1.SettleRequest{
		Topic: m.Topic, Queue: m.Queue, Verdict: m.Verdict, DelayMs: m.DelayMs, DefaultDelayMs: m.DefaultDelayMs, LeaseMs: m.LeaseMs, Reason: m.Reason,
	}
	for _, i := range indexes {
		some.Receipts = append(some.Receipts, m.Receipts[i])
	}
	for since := time.Now(); ; {
		answer, err := r.call(ctx, number, wire.TypeSettleRequest, some)
		if err == nil {
			for _, i := range answer.(*quirev1.SettleResponse).Refused {
				refused = append(refused, indexes[i])
			}
			return refused, nil
		}
		if status.CodeOf(err) != status.Unavailable || time.Since(since) > coord.Timeout || r.svc.Reroute(ctx, &r.Target) != r {
			return nil, err
		}
		if err := r.svc.env.Await(ctx, nil, coord.PollInterval); err != nil {
			return nil, err
		}
	}
}

// commit sends a transaction to the shard that issued its first receipt.
func (r *Route) commit(ctx context.Context, m *quirev1.CommitRequest) (wire.Message, error) {
	number := 0
	if len(m.Receipts) > 0 {
		number = slotOfReceipt(m.Receipts[0]).Part(len(r.parts))
	}
	return r.call(ctx, number, wire.TypeCommitRequest, m)
}
