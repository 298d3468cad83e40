//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/keyhistory"
)

// maxUnknownWrites is the number of writes with an unknown outcome after which a key is replaced. The search for a
// linearization is exponential in that number, and its timeout does not work on a virtual clock.
const maxUnknownWrites = 4

// historyWorkload checks that random operations on a few keys of a cache and a counter are linearizable.
func historyWorkload(w *world) {
	for _, kind := range []string{client.TopicCache, client.TopicCounter} {
		w.createTopic("history-"+kind, kind)
		w.checkLinearizable("history-"+kind, kind)
	}
}

// checkLinearizable starts clients that use a few keys of a topic, and returns the history that they add to.
func (w *world) checkLinearizable(topic, kind string) *[]keyhistory.Operation {
	var history []keyhistory.Operation
	var unknown [3]int
	for i := range 3 {
		a := w.actor(fmt.Sprint(topic, i))
		c := keyhistory.Client{Name: a.name, Began: w.began, Rand: rand.New(rand.NewPCG(rand.Uint64(), 0))}
		if kind == client.TopicCounter {
			c.Counter = a.Counter(topic)
		} else {
			c.Cache = a.Cache(topic)
		}
		w.repeat(func(ctx context.Context) {
			k := rand.N(len(unknown))
			op, err := c.Do(ctx, fmt.Sprint("k", k, "-", unknown[k]/maxUnknownWrites))
			history = append(history, op)
			if op.Outcome == keyhistory.Unknown {
				unknown[k]++
			}
			a.note(err)
		})
	}
	w.finalChecks = append(w.finalChecks, func() {
		if err := keyhistory.Check(history); err != nil {
			w.failf("not-linearizable", "%s: %v", topic, err)
		}
	})
	return &history
}
