//go:build simruntime

package clustersim

import (
	"testing"
	"time"

	"github.com/quirelog/quire/client"
)

// A segment with four slots needs three replicas to write. If one slot is vacant, it survives no failure, although it has
// as many replicas as the topic now asks for.
func TestFewerReplicasLowerQuorumOfSegmentWithVacantSlot(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.addMachine("n4")
		w.eventually("join", w.healthy)
		w.createAt(n1, "t", client.TopicLog)
		setReplicas := func(n string) {
			_, err := w.admin.Admin().AlterTopic(w.ctx, "t", map[string]string{"replicas": n})
			w.must(err)
		}
		setReplicas("4")
		w.must(produce(w.admin, "t", 1)(w.ctx))
		time.Sleep(time.Minute)
		w.must(w.admin.Admin().DrainNode(w.ctx, n2.name))
		time.Sleep(time.Minute)
		setReplicas("3")
		time.Sleep(time.Minute)
		restart := killProcess(w, n3)
		w.within(2*failoverTime, "minority-stall", produce(w.via(n1), "t", 1))
		restart()
		w.must(w.admin.Admin().CancelDrain(w.ctx, n2.name))
	})
}
