package kafkagroup

import "github.com/quirelog/quire/internal/base/ident"

// Stamp is a commit's position in the requests of its client.
type Stamp struct {
	// Connected is when the client's connection was opened, and identifies it. The time of the request would not do,
	// because a paused node reads an old request late.
	Connected ident.Timestamp
	// Sequence counts the commits on that connection.
	Sequence uint64
}

// commitOrder decides whether a commit was sent after all that have been applied.
//
// Any node accepts a commit and forwards it, so a commit that has timed out at its client can arrive after a later one.
// Rejecting every lower offset would break consumers that rewind on purpose. A lower offset is therefore rejected only if
// it may be such a commit. If its client is still waiting, it retries on a new connection, so a wrong clock can delay a
// rewind but never lose a commit.
//
// The ages of two connections do not order their commits, because clients keep a connection to each node.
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
