package logreader

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxLagScanBytes limits how much of a log is read to count the copies that one reader has yet to receive.
const maxLagScanBytes = 8 << 20

// unreadRecords returns the lag of a cursor. Its Oldest field covers only copies.
func (l *Log) unreadRecords(c cursors.Cursor) Lag {
	lag := l.countUnreadUser(c)
	if l.wasOvertaken(c) {
		l.addUnreadCopies(c, &lag)
	}
	return lag
}

// wasOvertaken reports whether a reader may be owed copies, because compaction has removed records that it had not read.
func (l *Log) wasOvertaken(c cursors.Cursor) bool {
	info := l.info()
	return info.Type.Compacts() && (len(c.Gaps) > 0 || slices.ContainsFunc(c.Entries, func(e cursors.Entry) bool {
		cr, ok := info.Range(e.Place.Range)
		if !ok {
			return !e.Unassigned()
		}
		return e.Place.Offset < cr.Start || cr.Sealed() && slices.ContainsFunc(info.Ranges, func(child *catalog.Range) bool {
			return child.ID > cr.ID && child.Start > 0
		})
	}))
}

// addUnreadCopies adds the copies that an overtaken reader will receive to its lag. Offsets do not show which copies
// those are, so it reads the log as the reader would. Beyond maxLagScanBytes it counts every internal record, which is
// an upper bound.
func (l *Log) addUnreadCopies(c cursors.Cursor, lag *Lag) {
	for scanned := 0; l.wasOvertaken(c); {
		hidden := l.countUnread(c)
		if hidden -= min(hidden, l.countUnreadUser(c).Records); hidden == 0 {
			return
		}
		var s readResult
		var err error
		if scanned < maxLagScanBytes {
			s, err = l.read(c, readLimits{records: maxFetchRecords, bytes: filterReadBytes}, Filter{})
			s.countCopies(lag)
		}
		if err == nil && s.atEnd {
			return
		}
		if err != nil || s.advanced == 0 && s.gap == nil {
			lag.Records, lag.AtMost, lag.Estimated = lag.Records+hidden, lag.AtMost+hidden, true
			return
		}
		c, scanned = s.next, scanned+max(s.scanned, minPartBytes)
	}
}

// countCopies adds the copies in the result to the lag, and releases the result's memory.
func (s *readResult) countCopies(lag *Lag) {
	for _, slice := range s.slices {
		if h, err := batch.ParseHeader(slice.Batch); err == nil && h.Kind == batch.Restated {
			n := uint64(slice.Take)
			lag.Records, lag.AtLeast, lag.AtMost = lag.Records+n, lag.AtLeast+n, lag.AtMost+n
			lag.Oldest = min(cmp.Or(lag.Oldest, h.AppendTime), h.AppendTime)
		}
	}
	for i := range s.memory {
		s.memory[i].Release()
	}
}
