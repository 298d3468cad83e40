//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/feature"
)

// A plan with the operation or the sequel "upgrade" starts its nodes at feature.Floor. They run today's code, but advertise that level,
// so the cluster uses the fallbacks in the files compat.go until the last one is upgraded.

// firstLevel returns the feature level of a new machine.
func (p plan) firstLevel() feature.Level {
	upgrades := p.sequel == "upgrade" || slices.Contains(p.operations, "upgrade")
	if !upgrades || chosen(p.traits, topicPartitioners) != "" || p.traits.has("large-headers") { // the floor rejects both
		return feature.Latest
	}
	return feature.Floor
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
