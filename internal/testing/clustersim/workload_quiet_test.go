//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quirelog/quire/client"
)

// deliveryTimeout is the time within which a calm cluster delivers an acknowledged record to a waiting reader.
const deliveryTimeout = 3 * time.Second

// quietReaders start one reader that waits for the records of a log and adds them to a view.
var quietReaders = map[string]func(*view){
	"subscriber": func(v *view) { v.subscribe(v.w.actor(v.name), client.FromStart()) },
	"fetcher":    (*view).longPoll,
	"member":     (*view).processGroup,
	"worker":     (*view).processQueue,
	"events":     (*view).followEvents,
}

// quietWorkload finds lost wakeups. Each topic has a single reader, and its writer waits until a burst has arrived,
// because a second reader or a later write would wake a reader that sleeps by mistake.
func quietWorkload(w *world) {
	for i := range 3 {
		kind := pick(append(namesOf(quietReaders), "subscriber")...)
		l := w.emptyLog(fmt.Sprint("quiet", i))
		v := l.view(l.topic + "-" + kind)
		quietReaders[kind](v)
		writer := w.slowActor(l.topic + "-writer") // it waits for the reader
		w.repeat(func(ctx context.Context) {
			for range pick(1, 2, 3) {
				l.write(ctx, writer, l.next())
				time.Sleep(rand.N(300 * time.Millisecond))
			}
			v.expectDelivery()
			if !w.steady {
				sleep(w.writing, rand.N(2*maxPause))
			}
		})
	}
}

// expectDelivery waits until the view has all acknowledged records.
func (v *view) expectDelivery() {
	for began := time.Now(); v.has(v.acked) != nil && sleep(v.w.reading, 100*time.Millisecond); {
		if err := v.has(v.acked); err != nil && v.w.calm() && time.Since(began) > deliveryTimeout {
			v.w.failf("late-record", "after %v: %v", time.Since(began), err)
			return
		}
	}
}

func (v *view) longPoll() {
	a, from := v.w.actor(v.name), client.FromStart()
	v.w.consume(a.name, false, func(ctx context.Context) error {
		for ctx.Err() == nil {
			before := v.acked
			page, err := a.Fetch(ctx, v.topic, from, client.FetchMaxWait(time.Minute))
			if !a.note(err) {
				sleep(ctx, time.Second)
				continue
			}
			v.addPage(page, before)
			from = client.FromCursor(page.Cursor)
		}
		return nil
	})
}

// processGroup and processQueue only mark records as seen, since they may get one several times.
func (v *view) processGroup() {
	a := v.w.slowActor(v.name)
	v.w.consume(a.name, false, func(ctx context.Context) error {
		return a.Group(v.topic, "g").Process(ctx, func(_ context.Context, r client.GroupRecord) error {
			v.seen[number(r.Value)] = a.note(nil)
			return nil
		}, client.StartAt(client.FromStart()))
	})
}

func (v *view) processQueue() { v.processJobs(func(client.Job) {}) }
