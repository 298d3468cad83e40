package logreader

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// confirmTimeout is how long a read that has records to deliver waits for the range leaders to confirm that it
// has reached the end of the topic.
const confirmTimeout = 250 * time.Millisecond

// readConfirmed is like read, but sets atEnd only if the leaders have confirmed the end.
//
// A broker that does not lead a range learns its high watermark on demand, so the end that it knows can be
// arbitrarily old. A read that reaches that end therefore asks the leaders and, if they have more, reads again.
// If they do not respond in time, it delivers the records that the local replicas know to be committed, and
// marks the result as unconfirmed.
//
// current records that the leaders have responded. It is kept across the reads of one request.
func (l *Log) readConfirmed(ctx context.Context, at cursors.Cursor, b readLimits, f Filter, current *bool) (s readResult, err error) {
	defer func() {
		if s.atEnd && (!*current || s.lacksView) {
			s.atEnd, s.unconfirmed = false, true
		}
	}()
	if *current {
		return l.read(at, b, f)
	}
	keyRanges := at.KeyRanges()
	*current = l.topic.LeasedIn(keyRanges)
	s, err = l.read(at, b, f)
	if s.heldInSealed { // the range that decides the transaction may have none of the reader's keys
		keyRanges, *current = s.decidingKeys(at), false
	}
	if err != nil || !s.atEnd || *current {
		return s, err
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if *current = l.topic.SyncWatermarksIn(ctx, keyRanges) == nil; !*current {
		l.topic.LearnFromReplicas()
	}
	if l.countUnread(s.next) > 0 {
		s.release()
		wasHeld := s.heldInSealed
		s, err = l.read(at, b, f)
		*current = *current && (wasHeld || !s.heldInSealed)
	}
	return s, err
}

// decidingKeys returns the keys whose leaders know whether anything follows a read that began at a cursor.
func (s *readResult) decidingKeys(at cursors.Cursor) []keyspace.KeyRange {
	if s.heldInSealed {
		return []keyspace.KeyRange{keyspace.Full()}
	}
	return at.KeyRanges()
}

// prepareToWait arranges for a reader to be notified of new records. A degraded broker might never learn of any, so it
// fails the read unless the leaders still respond. The client can then continue at another broker.
func (l *Log) prepareToWait(ctx context.Context, at *cursors.Cursor) error {
	l.topic.WatchLeaders()
	if l.host.Degraded() {
		return l.topic.SyncWatermarksIn(ctx, at.KeyRanges())
	}
	return nil
}

// release frees the memory of a result that will not be delivered.
func (s *readResult) release() {
	for i := range s.memory {
		s.memory[i].Release()
	}
}
