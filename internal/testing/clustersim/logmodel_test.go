//go:build simruntime

package clustersim

import (
	"context"
	"fmt"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// logModel knows what was sent to a log. Records are numbered in the order in which they were sent.
type logModel struct {
	w        *world
	topic    string
	sent     int
	acked    []int
	rejected map[int]error
	// shortened is set if retention or trims remove records, so that readers may get gaps.
	shortened bool
}

func (w *world) modelOf(topic string) *logModel {
	return &logModel{w: w, topic: topic, rejected: map[int]error{}}
}

// emptyLog creates a log without writers.
func (w *world) emptyLog(topic string, settings ...string) *logModel {
	w.createTopic(topic, client.TopicLog, settings...)
	return w.modelOf(topic)
}

// next returns a new record. Its key is unique, because a write whose outcome is unknown may overtake later ones.
func (l *logModel) next() record.Record {
	l.sent++
	return record.Record{Key: fmt.Append(nil, "once", l.sent), Value: value(l.sent)}
}

// written records the outcome of a's write, and reports whether it succeeded.
func (l *logModel) written(a *actor, r record.Record, err error) bool {
	if a.note(err) {
		l.acked = append(l.acked, number(r.Value))
	} else if noEffect(err) {
		l.rejected[number(r.Value)] = err
	}
	return err == nil
}

// write appends a record through a's client, and reports whether that succeeded.
func (l *logModel) write(ctx context.Context, a *actor, r record.Record) bool {
	_, err := a.Produce(ctx, l.topic, r)
	return l.written(a, r, err)
}

// view checks that one reader gets each record once, and in order for each key.
type view struct {
	*logModel
	name      string
	unordered bool
	seen      map[int]bool
	last      map[string]int
	missed    uint64
}

func (l *logModel) view(name string) *view {
	return &view{logModel: l, name: name, seen: map[int]bool{}, last: map[string]int{}}
}

func (v *view) add(r record.Record) {
	n := number(r.Value)
	switch last := v.last[string(r.Key)]; {
	case v.seen[n]:
		v.w.failf("duplicate", "%s got record %d of key %s twice", v.name, n, r.Key)
	case n < last && !v.unordered:
		v.w.failf("order", "%s got record %d of key %s after %d", v.name, n, r.Key, last)
	case v.rejected[n] != nil:
		v.w.failf("false-rejection", "%s got record %d, which failed with %v", v.name, n, v.rejected[n])
	}
	v.seen[n], v.last[string(r.Key)] = true, n
}

func (v *view) gap(g client.Gap) {
	v.w.logf("%s: gap %+v", v.name, g)
	if v.missed += g.Records; !g.Known && g.Records == 0 {
		v.missed += 1 << 30 // a gap of unknown size explains any loss
	}
	if !v.shortened || g.Reason == "lost" {
		v.w.failf("gap", "%s: %v", v.name, g)
	}
}

// has returns an error unless the reader got these records, or was notified that it missed as many.
func (v *view) has(records []int) error {
	var missing []int
	for _, n := range records {
		if !v.seen[n] {
			missing = append(missing, n)
		}
	}
	if uint64(len(missing)) > v.missed {
		return fmt.Errorf("%s lacks %d of %d acknowledged records, gaps explain %d: %v", v.name, len(missing), len(records), v.missed, missing[:min(8, len(missing))])
	}
	return nil
}

func (v *view) complete(context.Context) error { return v.has(v.acked) }

// addPage adds the response to a fetch. If it claims the end of the log, the reader must have all records that were
// acknowledged before the request.
func (v *view) addPage(page client.FetchResult, ackedBefore []int) {
	if page.Gap != nil {
		v.gap(*page.Gap)
	}
	for _, r := range page.Records {
		v.add(r)
	}
	if err := v.has(ackedBefore); page.AtEnd && err != nil {
		v.w.failf("false-end", "%v", err)
	}
}

// replay reads a whole topic, which must contain the log's records.
func (l *logModel) replay(topic string, unordered bool) (v *view) {
	l.w.eventually("replay", func(ctx context.Context) error {
		v = l.view("a replay of " + topic)
		v.unordered = unordered
		r, err := l.w.admin.Read(ctx, topic, client.FromStart())
		if err != nil {
			return err
		}
		for rec, err := range r.All() {
			if err != nil {
				return err
			}
			v.add(rec)
		}
		return v.complete(ctx)
	})
	return v
}
