package logreader

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// StartAtVersion returns the start for reading one key, beginning with the record of version v. To begin
// after that record, add 1 to its offset.
//
// The version may name a record that this log does not have: it was issued after the backup from which
// the cluster was restored, or lost with an unsynced tail. The read then begins with a gap, at the point
// where the two histories diverge.
func StartAtVersion(key []byte, v keyindex.Version) Start {
	return Start{Kind: StartVersion, Position: keyspace.PositionOf(key), Version: v}
}

// resolveVersion returns the cursor for StartVersion, and the gap before it.
func (l *locator) resolveVersion(ctx context.Context, at ident.Position, v keyindex.Version) (cursors.Cursor, *Gap, error) {
	return l.locate(ctx, func() (cursors.Cursor, *Gap, error) {
		info := l.info()
		// Leader epochs keep increasing across splits and merges. So among the ranges that have held the key,
		// only the first one that reached the version's epoch can contain that version.
		i := slices.IndexFunc(info.Ranges, func(cr *catalog.Range) bool { return cr.KeyRange.Contains(at) && cr.Epoch >= v.Epoch })
		if i < 0 {
			return cursors.Cursor{}, nil, l.versionAhead()
		}
		cr := info.Ranges[i]
		offset, gap := offsetOfVersion(info, cr, v)
		if offset > l.segments.Committed(cr).Offset {
			return cursors.Cursor{}, nil, l.versionAhead()
		}
		p := cursors.Place{Range: cr.ID}
		l.segments.setOffset(cr, &p, offset)
		c := cursors.Cursor{Topic: l.id, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: p}}}
		return c.Share([]keyspace.KeyRange{{First: at, Last: at}}), gap, nil
	})
}

func (l *locator) versionAhead() error {
	return status.New(status.CursorInvalid, "the version is beyond the end of topic %q", l.name.Short())
}

// offsetOfVersion returns the offset in range cr at which a read from version v begins. If cr does not have v's
// offset in v's epoch, it returns the first offset of a later epoch, and a gap of unknown size.
func offsetOfVersion(t *catalog.Topic, cr *catalog.Range, v keyindex.Version) (ident.Offset, *Gap) {
	segments := cr.All()
	later := slices.IndexFunc(segments, func(g catalog.OpenSegment) bool { return g.Epoch > v.Epoch })
	end := cr.End()
	if later >= 0 {
		end = segments[later].Base
	} else if later = len(segments); cr.Open != nil && cr.Open.Epoch == v.Epoch {
		return v.Offset, nil
	}
	if later > 0 {
		if segments[later-1].Epoch == v.Epoch && v.Offset <= end {
			return v.Offset, nil
		}
		return end, &Gap{Reason: GapLost}
	}
	// The version is older than every segment that cr retains.
	if v.Offset <= cr.Start && (cr.Start > 0 || len(cr.Parents) == 0) {
		return v.Offset, nil // the read itself reports the trimmed records
	}
	forgotten := slices.ContainsFunc(cr.Parents, func(id ident.RangeID) bool {
		_, ok := t.Range(id)
		return !ok
	})
	if forgotten {
		return cr.Start, &Gap{Reason: GapRetention}
	}
	return cr.Start, &Gap{Reason: GapLost}
}
