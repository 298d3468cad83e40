package queues

import (
	"cmp"
	"context"
	"slices"

	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// pageEraser deletes the tainted pages of a shard's runs, which are those with the payload of an erased record; see keyEraser.
type pageEraser struct {
	q       *instance
	runs    *runStore
	merger  *merger
	sweeper *sweeper
}

// rewriteRuns returns the tainted pages that the state has needed. Afterwards only open records can need them.
func (pe *pageEraser) rewriteRuns(ctx context.Context, erased *erasedKeys) (tainted map[schedule.Ref]bool, _ error) {
	tainted = map[schedule.Ref]bool{}
	var runs []schedule.RunID
	for _, ref := range pe.neededPages() {
		found, err := schedule.PageContains(pe.runs.uncachedSource(ctx), ref, erased.hasEntry)
		if err != nil && pe.isNeeded(ref) {
			return nil, pageFailure(err)
		}
		if found {
			tainted[ref], runs = true, append(runs, ref.Run)
		}
	}
	for _, id := range slices.Compact(runs) {
		if err := pe.merger.rewrite(ctx, id, nil); err != nil {
			return nil, err
		}
	}
	return tainted, nil
}

func (pe *pageEraser) neededPages() []schedule.Ref {
	pe.q.mu.Lock()
	defer pe.q.mu.Unlock()
	refs := pe.q.state.Schedule.Manifest().PayloadPages()
	for _, p := range pe.q.state.Payloads() {
		if p.Page.Run != 0 {
			refs = append(refs, p.Page)
		}
	}
	slices.SortFunc(refs, func(a, b schedule.Ref) int { return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(a.Page, b.Page)) })
	return slices.Compact(refs)
}

func (pe *pageEraser) isNeeded(ref schedule.Ref) bool {
	pe.q.mu.Lock()
	defer pe.q.mu.Unlock()
	return pe.q.state.Schedule.Needed()(ref.ID())
}

// delete deletes the tainted pages, and all that the state does not need. No erased record may be open.
func (pe *pageEraser) delete(ctx context.Context, tainted map[schedule.Ref]bool) (err error) {
	pe.q.mu.Lock()
	open := slices.DeleteFunc(pe.q.state.Payloads(), func(p rq.Payload) bool { return !tainted[p.Page] })
	pe.q.mu.Unlock()
	for len(open) > 0 {
		if open, err = pe.movePayloads(ctx, open); err != nil {
			return err
		}
	}
	return pe.merger.without(ctx, pe.sweeper.sweep) // a sweep spares all pages of a run that is being merged
}

// movePayloads copies the payloads of the first open records to new pages, and returns the other records. The log cannot stand in for
// those copies: it lacks their errors, and retention may have removed them there. The new run is in no manifest.
func (pe *pageEraser) movePayloads(ctx context.Context, open []rq.Payload) (rest []rq.Payload, _ error) {
	var entries []schedule.Entry
	n, src := 0, pe.runs.source(ctx)
	for size := 0; n < len(open) && size < maxParkBytes; n++ {
		switch payload, err := schedule.ReadTaken(src, open[n].Page, open[n].Place); {
		case err == nil:
			e := schedule.Entry{Position: schedule.Position{Due: 1, Seq: uint64(n)}, Place: open[n].Place, Payload: slices.Clone(payload)}
			entries, size = append(entries, e), size+len(payload)
		case pe.isNeeded(open[n].Page):
			return nil, pageFailure(err)
		}
	}
	if len(entries) == 0 {
		return open[n:], nil
	}
	var run schedule.Run
	return open[n:], pe.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, entries)
		return err
	}, func() error {
		return schedule.Manifest{}.With(run).List(src, schedule.Position{}, func(item schedule.Item) bool {
			pe.q.mu.Lock()
			defer pe.q.mu.Unlock()
			pe.q.state.MovePayload(open[item.Seq], item.Ref)
			return true
		})
	})
}
