package tier

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/format/segobject"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// This file deletes a topic's retired objects before their grace period ends, for an erasure of keys. The sweeper still does the
// deleting, under all its other rules.

// purge is the state that erasures share with the sweeper.
type purge struct {
	// due asks the sweeper for an early round.
	due atomic.Bool
	// settled is set once the heartbeat would have revealed that this cluster is a copy of a running one.
	settled atomic.Bool

	mu sync.Mutex
	// topics caches the topics of retired objects, which only their footers name. Zero stands for any topic.
	topics map[catalog.ObjectID]ident.TopicID
	erased map[catalog.ObjectID]bool
}

// settleIntervals is the time, in units of Config.Interval, in which two clusters with one owner ID see each other's heartbeats.
const settleIntervals = 2 * sweepIntervals

func (s *sweeper) noteHeartbeat() {
	if s.firstHeartbeat.IsZero() {
		s.firstHeartbeat = time.Now()
	}
	if time.Since(s.firstHeartbeat) >= settleIntervals*s.cfg.Interval {
		s.purge.settled.Store(true)
	}
}

// erasedObjects returns tiering.Evidence.Erased.
func (p *purge) erasedObjects() map[catalog.ObjectID]bool {
	if !p.settled.Load() {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.erased)
}

// Purge starts the deletion of those objects in a list of retired ones that may belong to a topic. It returns nil once none of them is in the
// bucket, and otherwise what the deletion waits for. No node may still read or write them, and no recovery manifest may refer to them. Only the
// control plane's leader makes progress.
func (t *Tier) Purge(ctx context.Context, topic ident.TopicID, retired []catalog.RetiredObject) error {
	current := t.retiredSet()
	t.purge.retain(current)
	retired = slices.DeleteFunc(slices.Clone(retired), func(o catalog.RetiredObject) bool { return !current[o.ObjectID] })
	if len(retired) == 0 {
		return nil
	}
	e := t.env()
	if !e.Usable() {
		return fmt.Errorf("the control plane's leader does not use the bucket %s: see `quire cluster status`", e.Bucket.Location)
	}
	if err := t.readTopics(ctx, retired); err != nil {
		return err
	}
	own := 0
	for _, id := range t.purge.mark(topic, retired) {
		if e.Bucket.Owns(id.Owner) {
			own++
		} else if err := t.checkInheritedGone(ctx, id); err != nil {
			return err
		}
	}
	switch h := t.Health(); {
	case own == 0:
		return nil
	case e.Bucket.Contested:
		return errors.New("a copy of this cluster uses the same objects, so none is deleted: see `quire cluster status`")
	case len(h.Heirs) > 0:
		return fmt.Errorf("a restored cluster may still read the old objects: when it no longer does, delete %s from the bucket", h.Heirs[0])
	case h.Failure != nil:
		return h.Failure
	case !t.purge.settled.Load():
		return errors.New("checking for about two minutes that no copy of this cluster uses the bucket")
	}
	return fmt.Errorf("deleting old objects, %d left", own)
}

func (t *Tier) checkInheritedGone(ctx context.Context, id catalog.ObjectID) error {
	switch _, err := t.bucket.ReadAt(ctx, id.Key(), make([]byte, 1), 0); {
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("object %s belongs to the cluster from which this one was restored: if that is gone, run `quire bucket adopt %v`; "+
		"otherwise erase the keys there too, and delete the object", id.Key(), id.Owner)
}

func (t *Tier) retiredSet() map[catalog.ObjectID]bool {
	set := map[catalog.ObjectID]bool{}
	for _, v := range t.control.Vnodes() {
		for _, o := range t.retiredIn(v.Number) {
			set[o.ObjectID] = true
		}
	}
	return set
}

// retain forgets the objects that have left the catalog.
func (p *purge) retain(retired map[catalog.ObjectID]bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.topics == nil {
		p.topics, p.erased = map[catalog.ObjectID]ident.TopicID{}, map[catalog.ObjectID]bool{}
	}
	for id := range p.topics {
		if !retired[id] {
			delete(p.topics, id)
			delete(p.erased, id)
		}
	}
}

// mark passes the objects that may belong to a topic to the sweeper, and returns them.
func (p *purge) mark(topic ident.TopicID, retired []catalog.RetiredObject) (marked []catalog.ObjectID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range retired {
		if of, ok := p.topics[o.ObjectID]; ok && (of == topic || of.IsZero()) {
			if marked = append(marked, o.ObjectID); !p.erased[o.ObjectID] {
				p.erased[o.ObjectID] = true
				p.due.Store(true)
			}
		}
	}
	return marked
}

// readTopics adds objects to purge.topics.
func (t *Tier) readTopics(ctx context.Context, retired []catalog.RetiredObject) error {
	if err := t.ConfirmBucket(ctx); err != nil {
		return err
	}
	p := &t.purge
	p.mu.Lock()
	unknown := slices.DeleteFunc(slices.Clone(retired), func(o catalog.RetiredObject) bool { _, ok := p.topics[o.ObjectID]; return ok })
	p.mu.Unlock()
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(deleteConcurrency)
	for _, o := range unknown {
		reading.Go(func() error {
			topic, err := t.topicOf(ctx, o)
			if err == nil {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.topics[o.ObjectID] = topic
			}
			return err
		})
	}
	return reading.Wait()
}

// topicOf returns the topic in an object's footer. It returns zero for an uncommitted, missing or damaged object, which no reader can use.
func (t *Tier) topicOf(ctx context.Context, o catalog.RetiredObject) (ident.TopicID, error) {
	var footer segobject.Footer
	if o.Size < uint64(len(footer)) || ctx.Err() != nil {
		return ident.TopicID{}, ctx.Err()
	}
	_, err := t.bucket.ReadAt(ctx, o.Key(), footer[:], int64(o.Size)-int64(len(footer)))
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return ident.TopicID{}, err
	}
	if topic, ok := footer.Topic(o.Segment); ok {
		return topic, nil
	}
	return ident.TopicID{}, nil
}

// trackUpload makes an upload known to AwaitRetiredUploads until end is called.
func (t *Tier) trackUpload(id catalog.ObjectID) (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.uploads[id] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.uploads, id)
	}
}

// refersTo reports whether a topic, which may be nil, has a segment with the given object.
func refersTo(t *catalog.Topic, id catalog.ObjectID) bool {
	return t != nil && slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool {
		g := r.Segment(id.Segment)
		return g != nil && g.Object != nil && g.Object.ObjectID == id
	})
}

// AwaitRetiredUploads returns once this node writes none of the objects that its catalog had retired before the call. Such an upload could
// finish after the object's deletion, and leave an orphan.
func (t *Tier) AwaitRetiredUploads(ctx context.Context) error {
	for retired := t.retiredSet(); ctx.Err() == nil; tasks.Pause(ctx, t.cfg.Interval) {
		t.mu.Lock()
		maps.DeleteFunc(retired, func(id catalog.ObjectID, _ bool) bool { return !t.uploads[id] })
		t.mu.Unlock()
		if len(retired) == 0 {
			return nil
		}
	}
	return fmt.Errorf("wait for the upload of a removed segment: %w", ctx.Err())
}
