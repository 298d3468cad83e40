//go:build simruntime

package clustersim

import (
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
)

// n3 cannot reach n1, which leads the control plane, so its catalog does not show that its ranges have failed over. Its next
// appends find no quorum. If it then asked n2 to take the ranges over, it would depose n1.
func TestOutOfServiceLeaderDoesNotDeposeSuccessor(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		var names []string
		for i := range 16 { // enough for n1 to be the successor in some
			names = append(names, fmt.Sprint("t", i))
			w.createAt(n3, names[i], client.TopicLog)
			w.must(produce(w.admin, names[i], 1)(w.ctx))
		}
		defer w.cutPeers(n3, []*machine{n1}, true, true)()
		time.Sleep(failoverTime)
		if n3.proc.broker.Ready() == nil {
			w.failf("readiness", "n3 is still in service")
		}
		healthy, epochs := w.via(n2), map[string]ident.Epoch{}
		for _, name := range names {
			w.must(produce(healthy, name, 1)(w.ctx))
			epochs[name] = w.newestEpoch(name)
			b := batch.NewBuilder(batch.Options{})
			w.must(b.AddRecord(&record.Record{Value: []byte("never committed")}))
			n3.proc.broker.Topics.Produce(topics.ProduceRequest{Topic: name, Batch: b.Finish()}, func(leader.Result, error) {})
		}
		time.Sleep(20 * time.Second)
		for _, name := range names {
			if now := w.newestEpoch(name); now != epochs[name] {
				w.failf("flapping", "the epoch of %s went from %d to %d after the failover", name, epochs[name], now)
			}
		}
	})
}
