package kafkagroup

import "github.com/quirelog/quire/internal/base/ident"

// Stamp is what a node knows about when a client has sent a commit.
type Stamp struct {
	// Connected is when the client's connection was opened, and identifies it. The time of the request would not do,
	// because a paused node reads an old request late.
	Connected ident.Timestamp
	// Sequence counts the commits on that connection.
	Sequence uint64
}

// commitOrder tells whether a commit was sent after all that have been applied.
//
// Any node accepts a commit and forwards it, so a commit that its client has given up on can arrive after a later one.
// Refusing every lower offset would break consumers that rewind on purpose. A lower offset is therefore refused only if
// it may be such a commit. If its client is still waiting, it retries on a new connection, so a wrong clock can delay a
// rewind but never lose a commit.
//
// The ages of two connections say nothing about the order of their commits, because clients keep one to each node.
type commitOrder struct {
	// applied is when the last commit was applied.
	applied ident.Timestamp
	// last is the stamp of that commit if it was known to be the latest, and otherwise zero.
	last Stamp
}

func (o *commitOrder) isLatest(s Stamp) bool {
	if s.Connected == o.last.Connected {
		return s.Sequence >= o.last.Sequence
	}
	return s.Connected > o.applied
}

// add records that a commit has been applied.
func (o *commitOrder) add(now ident.Timestamp, s Stamp) {
	if !o.isLatest(s) {
		s = Stamp{}
	}
	o.applied, o.last = now, s
}
