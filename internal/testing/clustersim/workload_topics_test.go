//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// createIdleTopics creates topics that no client or operation uses afterwards, some of them empty. Leaders are elected on
// demand, so these topics reach a drain or a deletion with the leader that they had before all faults.
func (w *world) createIdleTopics() {
	for _, m := range w.machines {
		c, name := w.via(m), "idle-"+m.name
		_, err := c.Admin().CreateTopic(w.ctx, name, client.TopicConfig{})
		w.must(err)
		if chance(2) {
			w.must(produce(c, name, 1)(w.ctx))
		}
		w.must(c.Close())
	}
}

// topicsWorkload creates a topic through one client, uses it through another and deletes it.
func topicsWorkload(w *world) {
	w.createTopic("empty", client.TopicLog)
	a, n := w.actor("creator"), 0
	user := w.slowActor("first-user") // it may meet a faulty broker only after the creator has waited for the failover
	a.timeout = user.timeout
	w.repeat(func(ctx context.Context) {
		n++
		name := fmt.Sprint("scratch", n)
		if _, err := a.Admin().CreateTopic(ctx, name, client.TopicConfig{}); !a.note(err) {
			return
		}
		if _, err := user.Produce(ctx, name, record.Record{Value: value(n)}); user.note(err) {
			if res, err := a.Fetch(ctx, name, client.FromStart()); a.note(err) && res.AtEnd && len(res.Records) != 1 {
				w.failf("false-end", "%s has %d records, want 1", name, len(res.Records))
			}
		}
		a.note(a.Admin().DeleteTopic(ctx, name))
		time.Sleep(time.Second)
	})
}
