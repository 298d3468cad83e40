package storage

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/stage"
)

// maxLargeWrites is the most files that a largeWriter writes at a time.
const maxLargeWrites = 64

// largeWriter commits the parts of at least Config.DirectBytes, each on a goroutine of its own. Copying and syncing them
// then uses several cores, overlaps on the disk, and delays no small append.
//
// Such a part needs nothing from the journal, so the only order to keep is that of its own segment. From start until the
// part's callbacks have run, the queue holds back all further operations on that segment, and the goroutine owns the segment's
// writer state. A truncation, seal or deletion thus never meets a write in flight. The journal records the synced length
// afterwards, as for any direct write.
type largeWriter struct {
	w *writer
	// capacity limits the bytes being written to maxBytes, because a sync of the journal can queue behind them in the device.
	// That is enough for two parts of the largest size, so that one is copied while the other is synced.
	capacity *semaphore.Weighted
	maxBytes int64
	scratch  sync.Pool
	running  sync.WaitGroup
}

func newLargeWriter(w *writer) *largeWriter {
	maxBytes := 2 * int64(w.s.cfg.RoundBytes)
	return &largeWriter{
		w: w, capacity: semaphore.NewWeighted(maxBytes), maxBytes: maxBytes, scratch: sync.Pool{New: func() any { return new([]byte) }},
	}
}

// start takes a part and its ops out of the current group commit, and commits them in the background. The caller must hold
// roundMu.
func (l *largeWriter) start(from *part) {
	p, ops := *from, make([]op, len(from.ops))
	p.ops, p.cached = make([]*op, len(ops)), nil
	for i, o := range from.ops {
		ops[i], p.ops[i] = *o, &ops[i]
		*o = op{kind: opMoved}
	}
	l.w.s.queue.hold(p.seg, p.bytes)
	generation := l.w.generation
	l.running.Go(func() { l.commit(&p, generation) })
}

// commit makes a part durable, runs its callbacks and returns its segment to the writer.
func (l *largeWriter) commit(p *part, generation uint64) {
	stage.LargeWrite.Enter()
	s := l.w.s
	defer s.queue.resume(p.seg, p.bytes)
	weight := min(max(int64(p.bytes), l.maxBytes/maxLargeWrites), l.maxBytes)
	_ = l.capacity.Acquire(context.Background(), weight) // cannot fail: the context is never canceled
	began := time.Now()
	err := l.store(p)
	l.capacity.Release(weight)
	if err == nil && p.err == nil {
		s.publish(p, generation)
	}
	s.closePart(p)
	if err != nil {
		for _, o := range p.ops {
			o.complete(stoppedError(err))
		}
		s.fail(err) // before the segment is resumed, because nothing may follow a write whose outcome is unknown
		return
	}
	var stats RoundStats
	for _, o := range p.ops {
		stats.count(o, began)
		o.complete(o.err)
	}
	if p.direct && p.err == nil {
		stats.Direct = 1
		s.queue.reportSynced(p.seg, p.bytes)
	}
	stats.Took = time.Since(began)
	s.cfg.Observer.Round(stats)
}

// store writes a part to its file and, if it is direct, syncs it. Like writer.writePart it may reject the part, and a returned
// error is fatal.
//
// If space is short or the write fails, it continues between two group commits. Only one writer at a time may decide who gets the
// last space, or borrow from the reserves.
func (l *largeWriter) store(p *part) error {
	w, s := l.w, l.w.s
	if s.broken.Load() {
		return errBroken
	}
	defer s.backgroundIO.remove(s.backgroundIO.add())
	var err error
	admitted := s.space.admitWithHeadroom(int64(p.bytes), l.maxBytes)
	if admitted {
		scratch := l.scratch.Get().(*[]byte)
		err = s.writeToFile(p, scratch)
		l.scratch.Put(scratch)
		if err == nil {
			return l.sync(p)
		}
	}
	w.roundMu.lock()
	defer w.roundMu.unlock()
	defer w.returnBallast()
	if admitted {
		err = w.retryOrReject(p, err)
	} else {
		err = w.admitAndWrite(p)
	}
	if err != nil || p.err != nil {
		return err
	}
	return l.sync(p)
}

func (l *largeWriter) sync(p *part) error {
	if !p.direct {
		return nil
	}
	return l.w.s.syncPart(p)
}
