package coordinator

import (
	"time"

	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/stream"
)

const (
	// balanceInterval is how often a group checks for lagging members. It must exceed the time that a member
	// spends between two polls. The interval grows with the group's size, because members without records
	// report their position late; see stream.Fetch.
	balanceEvery = 3 * time.Second
	// After load has been moved off lagging members, the group returns to equal shares once no member has
	// lagged for minResetDelay. If members lag again within resetBackoffWindow, the load is inherently skewed,
	// and the delay doubles, up to maxResetDelay.
	evenAfter  = 5 * time.Second
	evenAtMost = time.Hour
	soonAgain  = 10 * time.Minute
)

// balance is the state of a group's load balancing.
type balance struct {
	// lastCheck is the time of the last check, and end the end of the topic at that time. resolvingEnd is true
	// while end is being fetched. moved is true if a member has committed since.
	looked         time.Time
	end            lineage.Cursor
	looking, moved bool
	// lastLagging is when a member last lagged, or zero if all members have equal shares. lastReset is when
	// equal shares were last restored, which happens after resetDelay without a lagging member.
	uneven, evened time.Time
	wait           time.Duration
}

// balanceLoad moves keys from lagging members to members that keep up. A member is lagging if it has not yet
// committed everything that was in the topic at the previous check. The caller must hold g.mu.
func (g *group) relieve() {
	b, members, now := &g.balance, len(g.state.Members()), time.Now()
	every := balanceEvery + min(time.Duration(members)*40*time.Millisecond, 25*time.Second)
	if members < 2 || !g.parts() || b.looking || now.Sub(b.looked) < every {
		return
	}
	b.looked = now
	behind, changed := false, false
	if b.end.Entries != nil {
		behind, changed = g.state.Relieve(b.end)
	}
	switch even := b.uneven.IsZero(); {
	case even && changed:
		if b.wait *= 2; now.Sub(b.evened) >= soonAgain {
			b.wait = evenAfter
		}
		b.wait, b.uneven = min(b.wait, evenAtMost), now
	case behind && !even:
		b.uneven = now
	case !even && now.Sub(b.uneven) >= b.wait:
		b.uneven, b.evened = time.Time{}, now
		changed = g.state.Even()
	}
	if changed {
		g.tell()
		_ = g.save()
	}
	if !b.moved && !behind {
		return // the group is idle and caught up
	}
	b.moved, b.looking = false, true
	g.c.tasks.Go(func() {
		end, err := g.c.b.Resolve(g.c.ctx, g.topic, stream.Start{Kind: stream.StartEnd})
		g.mu.Lock()
		defer g.mu.Unlock()
		if b.looking = false; err == nil {
			b.end = end
		}
	})
}
