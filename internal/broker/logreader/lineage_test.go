package logreader

import (
	"context"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// staleCatalog is a broker that sees an old state of the topic until it reads the catalog linearizably.
type staleCatalog struct {
	*fakeCluster
	state *State
}

func (s *staleCatalog) State() *State { return s.state }

func (s *staleCatalog) BarrierOf(context.Context, catalog.Name) error {
	s.state = s.fakeCluster.State()
	return nil
}

func TestCursorAheadOfStaleCatalogIsAccepted(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	stale := &staleCatalog{c, c.State()}
	c.split(1)
	_, cursor := c.fetchAll(FetchRequest{})
	c.produce("b")
	c.log.host, c.log.topic = stale, stale
	c.want(c.fetch(FetchRequest{Start: after(cursor)}), "b")
}

func TestCursorInForgottenRangeGetsGap(t *testing.T) {
	c := newFakeCluster(t)
	c.produce("a")
	_, cursor := c.fetchAll(FetchRequest{})
	c.produce("missed")
	c.split(1)
	c.produce("b")
	c.change(func() {
		c.info.Ranges = slices.Delete(c.info.Ranges, 0, 1)
		for _, r := range c.info.Ranges {
			r.Parents = nil
		}
	})
	d := c.fetch(FetchRequest{Start: after(cursor)})
	c.want(d, "b")
	wantGap(t, d, Gap{Reason: GapRetention})
}
