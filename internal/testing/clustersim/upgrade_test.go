//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
)

// A plan with the operation or the sequel "upgrade" starts its nodes at feature.Floor. They run today's code, but advertise that level,
// so the cluster uses the fallbacks in the files compat.go until the last one is upgraded.

// aboveFloor has the traits that the floor rejects.
var aboveFloor = []string{"large-headers", "more-partitions", "compaction", "erasure", "kafka-transactions", "kafka-copiers", "broker-assigns"}

// firstLevel returns the feature level of the founding machines.
func (p plan) firstLevel() feature.Level {
	upgrades := p.sequel == "upgrade" || slices.Contains(p.operations, "upgrade")
	if !upgrades || chosen(p.traits, topicPartitioners) != "" || p.traits.has(aboveFloor...) {
		return feature.Latest
	}
	return feature.Floor
}

// lowestLevel returns the feature level of a new machine. A cluster whose nodes are all upgraded may reject an older one.
func (w *world) lowestLevel() feature.Level {
	if len(w.machines) == 0 {
		return w.firstLevel()
	}
	return slices.MinFunc(w.machines, func(a, b *machine) int { return cmp.Compare(a.level, b.level) }).level
}

// upgradeNext restarts one of the nodes that are at the floor with the latest level.
func (w *world) upgradeNext() error {
	old := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.level == feature.Latest })
	if len(old) == 0 {
		return errors.New("all nodes are upgraded")
	}
	m := pick(old...)
	w.logf("OPERATION upgrade %s", m.name)
	m.level = feature.Latest
	restartProcess(w, m)()
	return nil
}

// upgradeNodeByNode follows the runbook for an upgrade.
func (w *world) upgradeNodeByNode() {
	for w.upgradeNext() == nil {
		w.eventually("upgrade", w.healthy)
	}
	w.eventually("upgrade-level", func(context.Context) error {
		for _, m := range w.machines {
			if b := m.running(); b == nil || b.Level() != feature.Latest {
				return fmt.Errorf("%s does not run at the latest feature level", m.name)
			}
		}
		return nil
	})
}
