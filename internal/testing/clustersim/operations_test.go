//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// operations are what an operator does during the storm. They may fail.
var operations = map[string]func(ctx context.Context, w *world, a *client.Admin, topic string) error{
	"split":     func(ctx context.Context, _ *world, a *client.Admin, t string) error { return a.SplitTopic(ctx, t, nil) },
	"merge":     func(ctx context.Context, _ *world, a *client.Admin, t string) error { return a.MergeTopic(ctx, t) },
	"reassign":  func(ctx context.Context, _ *world, a *client.Admin, t string) error { return a.ReassignTopic(ctx, t) },
	"compact":   func(ctx context.Context, _ *world, a *client.Admin, t string) error { return a.CompactTopic(ctx, t) },
	"rebalance": func(ctx context.Context, _ *world, a *client.Admin, _ string) error { return a.Rebalance(ctx) },
	"upgrade":   func(_ context.Context, w *world, _ *client.Admin, _ string) error { return w.upgradeNext() },
	"vnodes": func(ctx context.Context, _ *world, a *client.Admin, _ string) error {
		return a.GrowVnodes(ctx, 2+rand.N(3))
	},
	"trim": func(ctx context.Context, _ *world, a *client.Admin, _ string) error {
		_, err := a.TrimTopic(ctx, "short", pick(client.FromEnd(), client.FromTime(time.Now().Add(-2*time.Second))))
		return err
	},
	"erase": func(ctx context.Context, _ *world, a *client.Admin, _ string) error {
		_, err := a.Erase(ctx, client.EraseOptions{})
		return err
	},
	"replicas": func(ctx context.Context, w *world, a *client.Admin, t string) error {
		_, err := a.AlterTopic(ctx, t, map[string]string{"replicas": fmt.Sprint(pick(3, len(w.machines)))})
		return err
	},
	"drain": func(ctx context.Context, w *world, a *client.Admin, _ string) error {
		if w.draining == "" {
			w.draining = pick(w.machines...).name
			w.logf("draining %s", w.draining)
			return a.DrainNode(ctx, w.draining)
		}
		err := a.CancelDrain(ctx, w.draining)
		if err == nil {
			w.draining = ""
		}
		return err
	},
}

// operate performs the plan's operations on random topics until the context is done.
func (w *world) operate(until context.Context) {
	a := w.client("operator").Admin()
	for len(w.operations) > 0 && len(w.topics) > 0 && sleep(until, rand.N(2*w.operationGap)) {
		name, topic := pick(w.operations...), pick(w.topics...)
		ctx, cancel := context.WithTimeout(w.ctx, 10*time.Second)
		w.logf("OPERATION %s %s", name, topic)
		end := w.disturb()
		err := operations[name](ctx, w, a, topic)
		if w.logf("operation %s %s: %v", name, topic, err); err == nil {
			w.exercised["operation:"+name] = true
		}
		end()
		cancel()
	}
}

// cancelDrains undoes the operation "drain". A request that a fault has delayed can still start a drain, so it first
// waits for the cluster to work again, and for such requests to finish.
func (w *world) cancelDrains() {
	w.eventually("stall", w.progressSince(time.Now()))
	time.Sleep(failoverTime / 2)
	for _, m := range w.machines {
		w.eventually("cancel-drain", func(ctx context.Context) error { return w.admin.Admin().CancelDrain(ctx, m.name) })
	}
}

// maintenance has the procedures of the operator's manual. Each starts on a healthy cluster and must finish.
var maintenance = map[string]func(*world){
	"newdisk":          (*world).replaceDisk,
	"newnode":          (*world).replaceNode,
	"evacuate":         (*world).evacuateNode,
	"shrink":           (*world).shrinkToOneNode,
	"upgrade":          (*world).upgradeNodeByNode,
	"bitrot":           (*world).corruptSegments,
	"newdisk-evacuate": func(w *world) { w.replaceDisk(); w.evacuateNode() },
}

// replaceDisk follows the runbook for a lost disk.
func (w *world) replaceDisk() {
	m := pick(w.machines...)
	w.logf("FAULT lost disk of %s", m.name)
	m.kill(true)
	m.fs = newDisk()
	time.Sleep(10 * time.Second)
}

// replaceNode adds a node and decommissions another.
func (w *world) replaceNode() {
	old := pick(w.machines...)
	w.addMachine("n9")
	w.eventually("join", w.healthy)
	w.decommission(old)
}

// evacuateNode drains a node completely, and then puts it back into service.
func (w *world) evacuateNode() {
	m := pick(w.machines...)
	w.drainFully(m)
	w.eventually("cancel-drain", func(ctx context.Context) error { return w.admin.Admin().CancelDrain(ctx, m.name) })
}

func (w *world) shrinkToOneNode() {
	for _, topic := range w.topics {
		w.eventually("alter", func(ctx context.Context) error {
			_, err := w.admin.Admin().AlterTopic(ctx, topic, map[string]string{"replicas": "auto"})
			return err
		})
	}
	for len(w.machines) > 1 {
		w.decommission(pick(w.machines...))
	}
}

// drainFully drains m, and waits until it leads and stores nothing.
func (w *world) drainFully(m *machine) {
	w.logf("OPERATION drain %s", m.name)
	w.eventually("drain", func(ctx context.Context) error { return w.admin.Admin().DrainNode(ctx, m.name) })
	w.eventually("drain-stuck", func(ctx context.Context) error {
		s, err := w.admin.Admin().ClusterStatus(ctx)
		for _, n := range s.Nodes {
			if n.Name == m.name && n.Leads+n.Copies > 0 {
				return fmt.Errorf("%s leads %d ranges and has %d copies; problems %+v", n.Name, n.Leads, n.Copies, s.Problems)
			}
		}
		return err
	})
}

func (w *world) decommission(m *machine) {
	w.drainFully(m)
	m.removed = true
	w.eventually("remove", func(ctx context.Context) error {
		if m.proc == nil {
			return nil // a removed node exits
		}
		return w.admin.Admin().RemoveNode(ctx, m.name)
	})
	w.machines = w.others(m)
}

// corruptSegments flips a bit in some of one node's sealed segments. Readers must get the records from other copies.
func (w *world) corruptSegments() {
	m := pick(w.machines...)
	m.proc.doomed = true
	files := m.segmentFiles()
	for _, r := range rangesOf(m.catalog()) {
		for _, segment := range r.Segments {
			if f := files[segment.ID]; f.Size > 0 && chance(2) {
				w.logf("FAULT bit rot in %s of %s", f.Path, m.name)
				w.must(m.fs.FlipBit(f.Path, rand.N(f.Size), rand.UintN(8)))
			}
		}
	}
}

func rangesOf(list []*catalog.Topic) (ranges []*catalog.Range) {
	for _, t := range list {
		ranges = append(ranges, t.Ranges...)
	}
	return ranges
}
