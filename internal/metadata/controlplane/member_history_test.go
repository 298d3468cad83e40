package controlplane_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const memberSeed = "QUIRE_MEMBER_SEED"

// Runs random histories in which three members propose commands during crashes, partitions and full disks.
// After a barrier, every member must see all acknowledged commands and no rejected ones.
func TestHistoriesOfMembers(t *testing.T) { memberHistories(t, false) }

// Like TestHistoriesOfMembers, but with concurrent vnode splits. All members must end with the same vnodes.
func TestHistoriesOfVnodes(t *testing.T) { memberHistories(t, true) }

func memberHistories(t *testing.T, splits bool) {
	first, last := seeds(t, memberSeed, 60)
	met := newTally()
	for seed := first; seed <= last; seed++ {
		synctest.Test(t, func(t *testing.T) {
			h := &memberHistory{cluster: newCluster(t, seed, met, 1, true), sure: map[string]bool{}, splits: splits}
			defer h.end()
			err := h.run()
			if err != nil {
				t.Errorf("seed %d: %v\n\treplay it: %s=%d go test ./internal/metadata/controlplane -run %s", seed, err, memberSeed, seed, t.Name())
			}
		})
	}
	t.Log(met.counts)
	for _, what := range []string{"acknowledged", "refused", "unknown", "barrier", "no barrier", "crash", "cut off"} {
		if last-first+1 == 60 && met.counts[what] < 5 {
			t.Errorf("only %d times: %s", met.counts[what], what)
		}
	}
}

type memberHistory struct {
	*cluster
	sure   map[string]bool // true if acknowledged, false if rejected
	errs   []error
	splits bool
}

func (h *memberHistory) run() error {
	for range 25 {
		if h.rng.IntN(2) == 0 {
			h.burst()
		} else if err := h.trouble(); err != nil {
			return err
		}
	}
	if err := h.settle(); err != nil {
		return err
	}
	if h.splits {
		if err := h.settleVnodes(); err != nil {
			return err
		}
	}
	for name, sure := range h.sure {
		if h.nodes[0].has(name) != sure {
			h.errs = append(h.errs, fmt.Errorf("%s was acknowledged: %v; it is there: %v", name, sure, !sure))
		}
	}
	if len(h.errs) > 0 {
		return h.errs[0]
	}
	return nil
}

// burst proposes commands at random members, each followed by a barrier on another random member, sometimes
// with a concurrent fault.
func (h *memberHistory) burst() {
	var up []*clusterNode
	for _, n := range h.nodes {
		if n.driver != nil {
			up = append(up, n)
		}
	}
	if len(up) == 0 {
		return
	}
	var wg sync.WaitGroup
	for range 1 + h.rng.IntN(10) {
		h.next++
		name := fmt.Sprint("t", h.next, strings.Repeat("x", h.rng.IntN(100)))
		// Copy the nodes, because a restart replaces their catalogs.
		at, other := *up[h.rng.IntN(len(up))], *up[h.rng.IntN(len(up))]
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(h.rng.IntN(5000))*time.Millisecond)
		wg.Go(func() {
			defer cancel()
			h.tell(ctx, name, &at, &other)
		})
	}
	if h.splits {
		at := up[h.rng.IntN(len(up))].catalog
		wg.Go(func() { _ = grow(context.Background(), at, len(at.Vnodes())+1) }) // on failure, the split is completed later
	}
	if h.rng.IntN(3) == 0 {
		<-time.After(time.Duration(h.rng.IntN(1000)) * time.Microsecond)
		h.met.add("crash")
		up[h.rng.IntN(len(up))].crash()
	}
	wg.Wait()
}

// tell creates a topic on one member and checks that it is visible on another.
func (h *memberHistory) tell(ctx context.Context, name string, at, other *clusterNode) {
	err := at.create(ctx, name)
	h.mu.Lock()
	switch code := status.CodeOf(err); {
	case err == nil:
		h.met.add("acknowledged")
		h.sure[name] = true
	case status.Lookup(code).Outcome == status.MaybeApplied:
		h.met.add("unknown")
	default:
		h.met.add("refused")
		h.sure[name] = false
	}
	h.mu.Unlock()
	if err != nil {
		return
	}
	if other.catalog.BarrierOf(ctx, catalog.Name{Tenant: "default", Namespace: "default", Topic: name}) != nil {
		h.met.add("no barrier")
		return
	}
	h.met.add("barrier")
	if !other.has(name) {
		h.mu.Lock()
		h.errs = append(h.errs, fmt.Errorf("%s was acknowledged at one member, and after a barrier another does not have it", name))
		h.mu.Unlock()
	}
}
