package backups

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Session serves the backup requests of one connection. It is safe for concurrent use.
//
// It exists for the commands up to release dae24d8e, which take no cut and copy one topic after the other. Jobs and dead
// letters move between the stores in every direction, so no order of copies is safe. The session therefore
// takes a cut of the stores on the client's behalf, which these properties of the commands make possible:
//
//   - They request the directory by name, and copy every topic of the response. It gets all stores, and no other response has any.
//   - They ask where each open segment ends. The answer is its end in the cut.
//   - They then request the stores of delayed records and dead letters by name, which lets the session check that all were copied.
//
// The other topics are copied later, so they have every record that the stores refer to. If the client changes its connection or
// compaction removes a segment of the cut, the request fails, because the client would continue with a store of another moment.
type Session struct {
	src *Source

	mu sync.Mutex
	// open holds the open segments of the stores in the last cut. It is nil before the first.
	open map[ident.SegmentID]*openSegment
}

// openSegment is an open segment of a cut.
type openSegment struct {
	// end is valid if growing is set. Otherwise the segment's current end is that of the cut.
	end     ident.Offset
	growing bool
	// requested is set once the client has asked for the end.
	requested bool
}

// NewSession returns the session for a new connection.
func (src *Source) NewSession() *Session { return &Session{src: src} }

var errNotOneMoment = status.New(status.NotSupported, "the stores of groups and queues were reorganized or the connection was lost "+
	"during the backup, and this version of `quire backup` would miss jobs: upgrade it to the version of the brokers, or run it again")

// BackupCatalog is like [Source.BackupCatalog].
func (s *Session) BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	res, err := s.src.BackupCatalog(ctx, q) // also syncs the catalog
	if err != nil || q.TakesCuts || !slices.Contains(statestore.AllStores(), q.Topic) {
		return res, err
	}
	var stores *catalog.State
	switch {
	case q.Topic == statestore.Readers:
		if stores, err = s.cutStores(ctx); err != nil {
			return nil, err
		}
	case s.requestedAll():
		s.src.cfg.Control.View(func(c *catalog.Catalog) { stores = c.Excerpt(nil) })
	default:
		return nil, errNotOneMoment
	}
	res.Chunks, err = packCatalog(stores)
	return res, err
}

// cutStores takes a cut, and returns its catalog with only the stores.
func (s *Session) cutStores(ctx context.Context) (*catalog.State, error) {
	c, err := s.src.cfg.Topics.Cuts().Take(ctx)
	if err != nil {
		return nil, err
	}
	var stores []*catalog.Topic
	open := map[ident.SegmentID]*openSegment{}
	for _, name := range statestore.AllStores() {
		t, ok := c.State.Lookup(statestore.CatalogName(name))
		if !ok {
			continue
		}
		if slices.Contains(c.Unavailable, t.ID) {
			return nil, status.New(status.Unavailable, "%s cannot be backed up, because its leader is unreachable", name)
		}
		stores = append(stores, t)
		for _, r := range t.Ranges {
			if r.Open != nil {
				end, growing := c.Ends[r.Open.ID]
				open[r.Open.ID] = &openSegment{end: end, growing: growing}
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = open
	return c.State.Excerpt(stores), nil
}

// requestedAll reports whether the client has asked for the ends of all stores in a cut. It has not if it has requested the
// directory only to copy that again.
func (s *Session) requestedAll() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.open {
		if !g.requested {
			return false
		}
	}
	return s.open != nil
}

// BackupRecords is like [Source.BackupRecords].
func (s *Session) BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error) {
	res, err := s.src.BackupRecords(ctx, q)
	if err != nil || q.TakesCuts || q.End > 0 && !res.Gone || !s.src.isStore(ident.TopicID(q.Topic)) {
		return res, err
	}
	if end, ok := s.endInCut(ident.SegmentID(q.File), ident.Offset(res.End)); ok && !res.Gone {
		return &quirev1.BackupRecordsResponse{End: uint64(end)}, nil
	}
	return nil, errNotOneMoment
}

// endInCut returns where a segment ends in the cut, given where it ends now. It returns false unless the segment is open in the cut.
func (s *Session) endInCut(id ident.SegmentID, now ident.Offset) (ident.Offset, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.open[id]
	if g == nil {
		return 0, false
	}
	if g.requested = true; g.growing {
		return g.end, true
	}
	return now, true
}

func (src *Source) isStore(id ident.TopicID) (is bool) {
	src.cfg.Control.View(func(c *catalog.Catalog) {
		t, ok := c.Topic(id)
		is = ok && isStore(t)
	})
	return is
}

func isStore(t *catalog.Topic) bool {
	return t.Name.IsInternal() && slices.Contains(statestore.AllStores(), t.Name.Short())
}
