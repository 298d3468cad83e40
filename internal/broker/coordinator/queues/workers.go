package queues

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// maxWorkerBytes limits the length of a worker's ID.
const maxWorkerBytes = 64

// errClaimEnded is the cause of a wait that Service.EndClaims has ended.
var errClaimEnded = errors.New("the worker has ended its claims")

// workerClaims finds the claims that wait on this broker by their worker. It is safe for concurrent use.
//
// A worker that stops must not cancel its claim, because the response may be on its way with leased jobs. It ends the wait
// instead, and still receives the response. A claim can wait on the broker of its client, for a shard or for a coordinator, and
// on the coordinator. The request to end it goes to all brokers, so it needs neither routing nor a loaded queue.
type workerClaims struct {
	mu    sync.Mutex
	waits map[workerKey]map[*ClaimWait]struct{}
}

type workerKey struct{ topic, queue, worker string }

// ClaimWait is the wait of one claim on this broker.
type ClaimWait struct {
	// Ctx is done when the request is canceled or the wait is ended. It must only be used to sleep, never for a step that can lease.
	Ctx    context.Context
	cancel context.CancelCauseFunc
	claims *workerClaims
	key    workerKey
}

// BeginWait lets EndClaims find m until the result is closed. m may be nil, for a wait that no worker can end.
func (svc *Service) BeginWait(ctx context.Context, m *quirev1.ClaimRequest) *ClaimWait {
	if m.GetWorker() == "" {
		return &ClaimWait{Ctx: ctx}
	}
	c := &svc.workers
	w := &ClaimWait{claims: c, key: workerKey{m.Topic, m.Queue, m.Worker}}
	w.Ctx, w.cancel = context.WithCancelCause(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waits[w.key] == nil {
		c.waits[w.key] = map[*ClaimWait]struct{}{}
	}
	c.waits[w.key][w] = struct{}{}
	return w
}

// Ended reports whether the worker has ended the wait.
func (w *ClaimWait) Ended() bool { return w.claims != nil && context.Cause(w.Ctx) == errClaimEnded }

// Close forgets the wait. It does not change the result of Ended.
func (w *ClaimWait) Close() {
	c := w.claims
	if c == nil {
		return
	}
	w.cancel(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.waits[w.key], w); len(c.waits[w.key]) == 0 {
		delete(c.waits, w.key)
	}
}

// EndClaims ends the waits of a worker's claims on this broker.
func (svc *Service) EndClaims(m *quirev1.EndClaimsRequest) {
	c := &svc.workers
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.waits[workerKey{m.Topic, m.Queue, m.Worker}] {
		w.cancel(errClaimEnded)
	}
}

// CheckEndClaims returns an error if m is invalid, or the cluster cannot serve it.
func (svc *Service) CheckEndClaims(m *quirev1.EndClaimsRequest) error {
	if err := checkWorker(m.Worker); err != nil {
		return err
	}
	return svc.requireEndClaims()
}

func checkWorker(id string) error {
	if id == "" || len(id) > maxWorkerBytes || strings.ContainsFunc(id, func(r rune) bool { return r < ' ' || r > '~' }) {
		return status.New(status.InvalidArgument, "a worker ID must be 1 to %d bytes of printable ASCII, got %.100q", maxWorkerBytes, id)
	}
	return nil
}
