package topics

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// zoneAttribute is the node attribute whose value nodes share if the traffic between them is fast and free.
	zoneAttribute = "zone"
	// nearTimeout is how long a read waits for a replica in the same zone, before it tries the others. That replica is then used
	// last for slowPenalty, so a slow one delays at most a twentieth of a reader's time.
	nearTimeout = 500 * time.Millisecond
	slowPenalty = 10 * time.Second
)

// proximity ranks the other stores as sources for reads. It is safe for concurrent use.
type proximity struct {
	b *Manager

	mu sync.Mutex
	// slowUntil holds the end of the penalty of each store that has exceeded nearTimeout.
	slowUntil map[ident.StoreID]time.Time
}

func (p *proximity) distance(s ident.StoreID) logreader.Distance {
	p.mu.Lock()
	slow := time.Now().Before(p.slowUntil[s])
	p.mu.Unlock()
	switch {
	case slow || p.b.members.Silent(s):
		return logreader.Slow
	case p.inSameZone(s):
		return logreader.Near
	}
	return logreader.Far
}

func (p *proximity) inSameZone(s ident.StoreID) (same bool) {
	p.b.control.ViewRoot(func(root *catalog.State) {
		self, ok := root.Node(p.b.owner.Store)
		other, known := root.Node(s)
		same = ok && known && self.Attrs[zoneAttribute] != "" && self.Attrs[zoneAttribute] == other.Attrs[zoneAttribute]
	})
	return same
}

// call runs a request to a store. If the store is near, it limits the request to nearTimeout, and returns logreader.ErrSlowReplica
// after that.
func (p *proximity) call(s ident.StoreID, request func(context.Context) error) error {
	if p.distance(s) != logreader.Near {
		return request(p.b.ctx)
	}
	ctx, cancel := context.WithTimeout(p.b.ctx, nearTimeout)
	defer cancel()
	if err := request(ctx); err == nil || ctx.Err() != context.DeadlineExceeded {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(p.slowUntil, func(_ ident.StoreID, until time.Time) bool { return until.Before(now) })
	p.slowUntil[s] = now.Add(slowPenalty)
	return logreader.ErrSlowReplica
}
