package erasure

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

const (
	// idleInterval and busyInterval are how often the completer looks for work, without and with unfinished erasures.
	idleInterval, busyInterval = time.Second, 200 * time.Millisecond
	// maxRetryPause limits the pause after a failed attempt.
	maxRetryPause = 15 * time.Second
	// maxAttempts limits the topics that are worked on at a time.
	maxAttempts = 8
	// stuckAfter is how long an erasure may make no progress before the node reports a delay.
	stuckAfter = 15 * time.Minute
)

// completer takes swept erasures through their remaining stages while its node leads the control plane, which also makes it the node that
// deletes objects and writes recovery manifests.
//
// The stages run independently, so an erasure that waits for the bucket does not keep later ones on the disks. Each stage is idempotent, and
// establishes a fact that stays true. A new leader therefore repeats what the catalog does not record, and a deposed one does no harm.
type completer struct {
	*Eraser
	// purged is the latest cutoff of replaceManifests, which owns it.
	purged ident.Timestamp

	mu      sync.Mutex
	version controlplane.Version
	// pending holds the topics that have unfinished erasures.
	pending map[ident.TopicID]*completion
	// One wipe and one manifest serve all topics.
	disks, manifests attempts
	running          int
}

// completion is the state of one topic. It is protected by completer.mu.
type completion struct {
	info *catalog.Topic
	// uncopied is the last erasure for which the queues have deleted their copies, even if a node was down.
	uncopied uint64
	// wiped has left the disks, and released the recovery manifests too.
	wiped, released milestone
	queues, bucket  attempts
	// position is the progress of the oldest erasure, which last changed at moved.
	position position
	moved    time.Time
}

// milestone stands for the erasures up to a number.
type milestone struct {
	through uint64
	// objects lists the objects of all topics that were retired when the wipe began. No other object has the erased records.
	objects []catalog.RetiredObject
}

type position struct {
	number, sweptBytes uint64
	stage              string
}

// attempts is the state of a stage that is repeated until it succeeds.
type attempts struct {
	running    bool
	pause      time.Duration
	next       time.Time
	waitingFor string
}

func newCompleter(e *Eraser) *completer {
	return &completer{Eraser: e, pending: map[ident.TopicID]*completion{}}
}

func (c *completer) run() {
	for wait := idleInterval; c.pause(wait); {
		if wait = idleInterval; c.advance() {
			wait = busyInterval
		}
	}
}

// advance starts the stages that are due, and reports whether any erasure is unfinished.
func (c *completer) advance() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
	var stuck string
	for _, t := range c.sorted() {
		if t.info.Swept() > lastCleared(t.info) && c.running < maxAttempts {
			c.start(&t.queues, func(ctx context.Context) error { return c.clearQueues(ctx, t) })
		}
		if t.needsWipe() {
			c.start(&c.disks, c.wipeDisks)
		}
		if t.needsManifest() {
			c.start(&c.manifests, c.replaceManifests)
		}
		if id, m := t.info.ID, t.released; m.through > t.info.Erased && c.running < maxAttempts {
			c.start(&t.bucket, func(ctx context.Context) error { return c.finish(ctx, id, m) })
		}
		stuck = cmp.Or(stuck, c.checkProgress(t))
	}
	c.delays.set(erasingKeys, stuck)
	return len(c.pending) > 0
}

func (t *completion) needsWipe() bool {
	return lastCleared(t.info) > max(t.wiped.through, t.info.Erased)
}

// needsManifest waits for the earlier erasures, so that a stream of later ones cannot keep them from finishing.
func (t *completion) needsManifest() bool {
	return t.wiped.through > t.info.Erased && t.released.through <= t.info.Erased
}

func (c *completer) sorted() []*completion {
	if len(c.pending) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(c.pending), func(a, b *completion) int { return byID(a.info, b.info) })
}

// follow updates pending from the catalog.
func (c *completer) follow() {
	if !c.cfg.Control.Root().Leading() {
		clear(c.pending)
		c.version = 0
		return
	}
	delta, known := c.cfg.Control.ChangesSince(c.version), c.pending
	if c.version = delta.Version; delta.All {
		c.pending = map[ident.TopicID]*completion{}
	}
	for _, id := range delta.Deleted {
		delete(c.pending, id)
	}
	for _, info := range delta.Topics {
		if len(info.Erasures) == 0 {
			delete(c.pending, info.ID)
			continue
		}
		t := cmp.Or(known[info.ID], &completion{})
		t.info, c.pending[info.ID] = info, t
	}
}

// start runs an attempt in the background, unless one is running or has just failed. The caller must hold c.mu.
func (c *completer) start(a *attempts, attempt func(context.Context) error) {
	if a.running || time.Now().Before(a.next) {
		return
	}
	a.running = true
	c.running++
	c.cfg.Go(func() {
		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.Deadline)
		defer cancel()
		err := attempt(ctx)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.running--; err == nil {
			*a = attempts{}
			return
		}
		pause := backoff.Policy{Min: busyInterval, Max: maxRetryPause}.Next(a.pause)
		*a = attempts{pause: pause, next: time.Now().Add(pause), waitingFor: strings.ToValidUTF8(err.Error(), "?")}
	})
}

// note records what a running attempt waits for.
func (c *completer) note(a *attempts, waitingFor string) {
	c.locked(func() { a.waitingFor = strings.ToValidUTF8(waitingFor, "?") })
}

// checkProgress describes the topic's oldest erasure if it is stuck, and otherwise returns "".
func (c *completer) checkProgress(t *completion) string {
	p := progressOf(t.info, t.info.Erased+1, c.reportOf(t))
	if now := (position{p.Number, p.SweptBytes, p.Stage}); now != t.position {
		t.position, t.moved = now, time.Now()
	}
	if time.Since(t.moved) < stuckAfter {
		return ""
	}
	return fmt.Sprintf("erasure %d of topic %s has made no progress in the %s for %.0f minutes: %s", p.Number, t.info.Name.Short(), p.Stage,
		time.Since(t.moved).Minutes(), cmp.Or(p.WaitingFor, c.downNodes(), "see the logs of the topic's nodes"))
}

func (c *completer) reportOf(t *completion) *quirev1.ErasureReport {
	r := &quirev1.ErasureReport{Wiped: t.wiped.through, Queues: t.queues.waitingFor, Disks: c.disks.waitingFor, Bucket: t.bucket.waitingFor}
	if t.needsManifest() {
		r.Bucket = c.manifests.waitingFor
	}
	if c.cfg.Tier == nil && r.Bucket == "" {
		r.Wiped = 0 // a cluster without a bucket shows no such stage
	}
	return r
}

func (c *completer) report(topic ident.TopicID) *quirev1.ErasureReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.pending[topic]; t != nil {
		return c.reportOf(t)
	}
	return &quirev1.ErasureReport{}
}

func (c *completer) handleReport(_ context.Context, q *peerpb.ReachRequest) (*quirev1.ErasureReport, error) {
	return c.report(membership.StoreOf(q.Topic)), nil
}

// locked calls f while it holds c.mu.
func (c *completer) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}
