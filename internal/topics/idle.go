package topics

import (
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/replica"
)

// idleState says that there is nothing to maintain of a range as long as nobody takes its lock.
// Without it most of what an idle broker did was to look after thousands of idle ranges.
type idleState struct {
	// topic and nodes are what the range was judged by: its topic, and the turn of the
	// cluster's nodes.
	topic *catalog.Topic
	nodes uint64
	// until is when its segment, or a record in it, will be old.
	until ident.Timestamp
}

// idle says whether the range was maintained and nothing has happened since.
func (r *Range) idle(topic *catalog.Topic, now ident.Timestamp) bool {
	l := r.idleState.Load()
	return l != nil && l.topic == topic && l.nodes == r.b.members.Turn() && now < l.until
}

// due says whether something of the idle range will be old by then.
func (r *Range) due(by ident.Timestamp) bool {
	l := r.idleState.Load()
	return l != nil && l.until < by
}

// settleDown notes that there is nothing to maintain now. It counts from when the lock is given
// back until somebody else has it. The caller has the lock.
func (r *Range) settleDown(part *replica.Range, topic *catalog.Topic, nodes uint64) {
	s := topic.Settings
	l := &idleState{topic: topic, nodes: nodes, until: 1 << 62}
	_, tail, serving := part.Committed()
	switch {
	case r.Busy():
		return
	case !serving && (part.State() != quorum.Idle || s.RetentionAge > 0):
		return // it is on the way, or what a former process has left here may get old
	case serving && r.Began() != 0:
		l.until = r.Began() + ident.Timestamp(leader.RollAge(&s).Microseconds())
	}
	if serving && s.RetentionAge > 0 && tail.Users > 0 {
		l.until = min(l.until, tail.LastTime+ident.Timestamp(s.RetentionAge.Microseconds()))
	}
	if again := r.Shrink(); again != 0 {
		l.until = min(l.until, again)
	}
	r.settled = l
	part.Shrink()
}
