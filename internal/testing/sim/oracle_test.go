package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// These tests cover rare states that the oracle must not mistake for violations.

// calmCache returns a fault-free cache cluster with three nodes in three zones, once ready reports true.
func calmCache(t *testing.T, ready func(*sim) bool) *sim {
	t.Helper()
	s := newSim(Config{Seed: 2, Type: catalog.Cache}) // an even seed selects zones
	s.scenario.sizes, s.Calm = []int{zones}, true
	s.bootstrap()
	for s.oracle.topic() == nil || !ready(s) {
		if time.Duration(s.Now) > progressTimeout {
			t.Fatalf("the cluster is not ready: %s", s.describe())
		}
		s.Run(s.Now.Add(100 * time.Millisecond))
	}
	return s
}

func openSegment(s *sim) *catalog.OpenSegment { return s.oracle.topic().Route(0).Open }

func fullyReplicated(s *sim) bool {
	return !slices.ContainsFunc(openSegment(s).Replicas, ident.StoreID.IsZero)
}

// violation returns the violation that check reports, or "" if there is none.
func violation(check func()) (what world.Broken) {
	defer func() {
		if r := recover(); r != nil {
			what = r.(world.Broken)
		}
	}()
	check()
	return ""
}

func TestOracleCountsZoneOfLostStore(t *testing.T) {
	s := calmCache(t, fullyReplicated)
	open, nodes := openSegment(s), s.oracle.truth.Root().Nodes()
	nodes[0].Lost, nodes[1].Lost = true, true
	if v := violation(func() { s.oracle.checkZoneSpread(open) }); v != "" {
		t.Errorf("stores that were lost after the placement: %s", v)
	}
	open.Replicas = []ident.StoreID{nodes[2].Store, {}, {}}
	if violation(func() { s.oracle.checkZoneSpread(open) }) == "" {
		t.Error("a segment in one zone is not reported")
	}
}

func TestOracleExpectsNoProgressWithoutMajority(t *testing.T) {
	s := calmCache(t, fullyReplicated)
	open := openSegment(s)
	lost := s.nodeOf(open.Replicas[0])
	lost.Crash("and loses its disk")
	if lost.Lost = true; s.majorityLost() {
		t.Fatal("one lost replica of three counts as a lost majority")
	}
	other := s.nodeOf(open.Replicas[1])
	other.Crash("and loses its disk")
	other.Lost = true
	if err := s.finishRun(); err != nil || s.counts.Blocked != 1 {
		t.Errorf("got %v and %d blocked runs, want no error and 1", err, s.counts.Blocked)
	}
	other.Lost, open.Replicas = false, []ident.StoreID{lost.store, other.store, {}}
	if !s.majorityLost() {
		t.Error("a lost replica and a vacant slot do not count as a lost majority")
	}
}

func TestOracleAllowsTrimmedRecordOfExpiredValue(t *testing.T) {
	key := []byte("user's " + keyOf(0))
	var p *rangeDriver
	s := calmCache(t, func(s *sim) bool {
		cr := s.oracle.topic().Route(0)
		p = s.nodeOf(cr.Owner.Store).drivers[cr.ID]
		return p != nil && p.Serves() && p.Keys().Get(key).Size > 0
	})
	s.oracle.topic().Route(0).Start = 1 << 40
	for _, found := range []bool{false, true} {
		if v := violation(func() { s.oracle.checkNotTrimmed(p, key, &leader.Found{Found: found}) }); (v != "") != found {
			t.Errorf("found=%v: got violation %q, want one only if the response uses the record", found, v)
		}
	}
}
