//go:build simruntime

package clustersim

import (
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// A restarted node serves reads from its own catalog until it hears from a leader of the control plane. That leader, n1, is
// the last to write down that the trim is committed.
func TestTrimHoldsAfterPowerLossOfAllNodes(t *testing.T) {
	scenario(t, func(w *world, _, n2, _ *machine) { w.trimAndLosePower(n2) })
}

func TestTrimAtLeaderOfControlPlaneHoldsAfterPowerLoss(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) { w.trimAndLosePower(n1) })
}

func (w *world) trimAndLosePower(via *machine) {
	w.createAt(via, "t", client.TopicLog)
	w.must(produce(w.admin, "t", 1)(w.ctx))
	time.Sleep(5 * time.Second)
	trim, err := w.admin.Admin().TrimTopic(w.ctx, "t", client.FromEnd())
	if w.must(err); len(trim.Unconfirmed) > 0 {
		w.failf("trimmed-record", "%v did not confirm the trim", trim.Unconfirmed)
	}
	for _, m := range w.machines {
		defer w.cutPeers(m, w.others(m), true, true)()
		m.kill(true)
	}
	time.Sleep(15 * time.Second)
	for _, m := range w.machines {
		topics := m.catalog()
		i := slices.IndexFunc(topics, func(t *catalog.Topic) bool { return t.Name.Topic == "t" })
		if i < 0 || topics[i].Ranges[0].Floor.Offset == 0 {
			w.failf("trimmed-record", "%s has forgotten the trim after its restart", m.name)
		}
	}
}
