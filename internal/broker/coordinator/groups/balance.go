package groups

import (
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/cursors"
)

const (
	// balanceInterval is how often a group checks for lagging members. It must exceed the time that a member
	// spends between two polls. The interval grows with the group's size, because members without records
	// report their position late; see logreader.Log.Fetch.
	balanceInterval = 3 * time.Second
	// After load has been moved off lagging members, the group divides the keys equally again once no member
	// has lagged for minResetDelay. If members then lag again within resetBackoffWindow, the load is inherently
	// skewed, and the delay doubles, up to maxResetDelay.
	minResetDelay      = 5 * time.Second
	maxResetDelay      = time.Hour
	resetBackoffWindow = 10 * time.Minute
)

// balance is the state of a group's load balancing.
type balance struct {
	// lastCheck is the time of the last check for lagging members, and end is the topic's end cursor at that
	// time. resolvingEnd is true while that cursor is being fetched. moved is true if a member has committed
	// since the check.
	lastCheck           time.Time
	end                 cursors.Cursor
	resolvingEnd, moved bool
	// lastLagging is when a member last lagged, or zero if all members have equal shares. lastReset is when
	// equal shares were last restored, which happens after resetDelay without a lagging member.
	lastLagging, lastReset time.Time
	resetDelay             time.Duration
}

// balanceLoad moves keys from lagging members to members that keep up. A member is lagging if it has not yet
// committed everything that was in the topic at the previous check. The caller must hold g.mu.
func (g *group) balanceLoad() {
	b, members, now := &g.balance, len(g.state.Members()), time.Now()
	every := balanceInterval + min(time.Duration(members)*40*time.Millisecond, 25*time.Second)
	if members < 2 || b.resolvingEnd || now.Sub(b.lastCheck) < every {
		return
	}
	b.lastCheck = now
	behind, changed := false, false
	if b.end.Entries != nil {
		behind, changed = g.state.OffloadLagging(b.end)
	}
	switch even := b.lastLagging.IsZero(); {
	case even && changed:
		if b.resetDelay *= 2; now.Sub(b.lastReset) >= resetBackoffWindow {
			b.resetDelay = minResetDelay
		}
		b.resetDelay, b.lastLagging = min(b.resetDelay, maxResetDelay), now
	case behind && !even:
		b.lastLagging = now
	case !even && now.Sub(b.lastLagging) >= b.resetDelay:
		b.lastLagging, b.lastReset = time.Time{}, now
		changed = g.state.ResetBalance()
	}
	if changed {
		g.Notify()
		_ = g.own.Save()
	}
	if !b.moved && !behind {
		return // the group is idle and caught up
	}
	b.moved, b.resolvingEnd = false, true
	g.env.Go(func() {
		end, err := g.b.Resolve(g.env.Ctx, g.topic, logreader.Start{Kind: logreader.StartEnd})
		g.mu.Lock()
		defer g.mu.Unlock()
		if b.resolvingEnd = false; err == nil {
			b.end = end
		}
	})
}
