//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// fencingWorkload keeps replacing a named producer. Once the new producer has written a record, the old one must be
// fenced for every key, whatever happens to the ranges.
func fencingWorkload(w *world) {
	l, a := w.emptyLog("fenced"), w.actor("named-producer")
	write := func(p *client.Producer) error {
		r, result := l.next(), make(chan error, 1)
		r.Key = fmt.Append(nil, "k", rand.N(8))
		err := p.Send(w.ctx, r, func(err error) { result <- err })
		if err == nil {
			err = <-result
		}
		if status.CodeOf(err) != status.ProducerFenced {
			l.written(a, r, err)
		}
		return err
	}
	var old *client.Producer
	w.repeat(func(ctx context.Context) {
		p := a.NewProducer(l.topic, client.ProducerName("named"))
		if write(p) != nil {
			_ = p.Close(ctx) // its only error has been recorded
			return
		}
		if old != nil {
			if w.pause(w.writing); write(old) == nil {
				w.failf("not-fenced", "a replaced producer wrote record %d", l.sent)
			}
			_ = old.Close(ctx) // it is fenced
		}
		old = p
	})
	w.finalChecks = append(w.finalChecks, func() { l.replay(l.topic, false) })
}
