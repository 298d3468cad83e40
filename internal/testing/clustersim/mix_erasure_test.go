//go:build simruntime

package clustersim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quirelog/quire/client"
)

// keyErasure is an accepted request, with the records that were acknowledged before it.
type keyErasure struct {
	number  uint64
	records []int
}

// eraser erases keys of a mix while its writers keep using them.
type eraser struct {
	*mix
	operator *actor
	pending  []keyErasure
}

// marker precedes the number of a record in its value, so that a search of raw bytes finds it.
func (m *mix) marker() string { return "<" + m.topic + ":" }

func (m *mix) startEraser() {
	w, name := m.w, m.topic+"-eraser"
	e := &eraser{mix: m, operator: &actor{Client: w.client(name), w: w, name: name}} // it is too rare for the deadlines of actors
	w.writers.Go(func() {
		for i := 0; i < 3 && sleep(w.writing, between(3*time.Second, 25*time.Second)) && !w.steady; i++ {
			ctx, cancel := context.WithTimeout(w.writing, 30*time.Second)
			e.operator.note(e.request(ctx))
			cancel()
		}
	})
	w.writers.Go(func() {
		for sleep(w.writing, time.Second) {
			_ = e.poll(w.writing) // the final check waits for the rest
		}
	})
	w.finalChecks = append(w.finalChecks, func() {
		if len(e.pending)+len(m.erasedAt) == 0 || chance(3) {
			w.eventually("erase-keys", e.request)
		}
		w.within(sweepTimeout, "erasure-stuck", e.poll)
		e.searchStorage()
	})
}

// request erases some keys. If it fails, it may take effect at any later time.
func (e *eraser) request(ctx context.Context) error {
	var keys [][]byte
	var records []int
	before, began := maps.Clone(e.erasable), time.Now()
	for i := pick(1, 2); i > 0; i-- {
		key := cmp.Or(e.writes[rand.N(e.sent+1)].key, "absent")
		keys, records, e.erasable[key] = append(keys, []byte(key)), append(records, e.ofKey(e.acked, key)...), math.MaxInt
	}
	defer e.w.disturb()()
	accepted, err := e.operator.Admin().EraseKeys(ctx, e.topic, keys...)
	if e.w.logf("OPERATION erase %s in %s: number %d, error %v", keys, e.topic, accepted.Number, err); err != nil {
		return err
	}
	for _, key := range keys {
		e.erasable[string(key)] = max(before[string(key)], e.sent)
	}
	if e.redrivingUntil.After(began) {
		records = nil // a redrive that overlaps the request is a new write of the same values
	}
	e.pending = append(e.pending, keyErasure{accepted.Number, records})
	return nil
}

// poll searches for the records of each erasure that is reported done, and returns an error if another is pending.
func (e *eraser) poll(ctx context.Context) error {
	for ; len(e.pending) > 0; e.pending = e.pending[1:] {
		progress, err := e.operator.Admin().KeyErasure(ctx, e.topic, e.pending[0].number)
		if !e.operator.note(err) || !progress.Done() {
			return fmt.Errorf("the erasure is at %+v, error %v", progress, err)
		}
		e.w.logf("erasure %d of %s is done", progress.Number, e.topic)
		for _, n := range e.pending[0].records {
			e.erasedAt[n] = cmp.Or(e.erasedAt[n], time.Now())
		}
		e.searchStorage()
	}
	return nil
}

// searchStorage looks for erased values on all disks and in the bucket. It cannot see into compressed batches, which only the readers
// check. To show that the search works, it must find all other values in the end.
func (e *eraser) searchStorage() {
	found := map[int]bool{}
	e.w.eachStored(func(where string, data []byte) {
		for _, rest := range bytes.Split(data, []byte(e.marker()))[1:] {
			var n, negated int
			if _, err := fmt.Sscanf(string(rest[:min(len(rest), 20)]), "%d%d>", &n, &negated); err != nil || n != -negated {
				continue
			}
			if found[n] = true; !e.erasedAt[n].IsZero() {
				e.w.failf("erased", "%s has record %d of key %s, %v after its erasure was done", where, n, e.writes[n].key, time.Since(e.erasedAt[n]))
			}
		}
	})
	if !e.quiet || e.shortened || e.has(namesOf(kafkaCodecs)...) {
		return
	}
	if i := slices.IndexFunc(e.acked, func(n int) bool { return !found[n] && !e.writes[n].tombstone && !e.mayBeGone(n) }); i >= 0 {
		e.w.failf("erasure-search", "no file or object has record %d, which was not erased", e.acked[i])
	}
}

// checkErasableJob checks that a delivered job was not erased before, and lets an erasure of its key end its lease. So does any
// erasure after compaction has removed the record, because the queue then no longer knows the key.
func (m *mix) checkErasableJob(worker string, job client.Job, requested time.Time) {
	m.checkNotErased(worker, job.Record, requested)
	if l, n := m.w.audit.leases[job.Receipt], numberOf(job.Record); l != nil {
		l.erasable = func() bool { return len(m.erasable) > 0 && m.mayBeGone(n) }
	}
}
