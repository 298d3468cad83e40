package tier

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
)

const (
	// sweepIntervals is the period of the heartbeat and of deletions, in units of Config.Interval.
	sweepIntervals = 60
	// deleteConcurrency is the number of objects that are deleted at a time.
	deleteConcurrency = 8
	// maxHeirs limits the number of heir markers that are listed for one owner ID; see tiering.HeirKey.
	maxHeirs = 2 * catalog.MaxAdopted
)

// sweeper performs the duties of the control plane's leader: it claims the bucket, writes the heartbeat and the
// markers for inherited objects, and deletes retired objects. One goroutine owns it.
type sweeper struct {
	*Tier
	// markers maps the owner ID of inherited objects to the key of the heir marker that this process has written to
	// keep that owner from deleting them.
	markers map[ident.Incarnation]string
	// ages dates the starts of the grace periods.
	ages timeofday.Ages[ident.Timestamp]
	// firstHeartbeat is when this process first wrote the heartbeat.
	firstHeartbeat time.Time
}

func (s *sweeper) run(ctx context.Context) {
	var retry retryState
	s.purge.settled.Store(s.record().Owner.IsZero()) // no older copy of the cluster can have its future owner ID
	for range tasks.Every(ctx, s.cfg.Interval) {
		if !s.control.Root().Leading() {
			retry = retryState{}
			s.setHeirs(nil)
			continue
		}
		if early := retry.pause == 0 && (s.purge.due.Swap(false) || s.record().Owner.IsZero()); retry.waiting() && !early {
			continue
		}
		if err := s.round(ctx); err == nil {
			retry = retryState{until: time.Now().Add(sweepIntervals * s.cfg.Interval)}
		} else if retry.fail(s.cfg.Interval); ctx.Err() == nil && !errors.Is(err, catalog.ErrConflict) {
			s.cfg.Log.Warn("failed to maintain the bucket", "bucket", s.cfg.Bucket.String(), "err", err)
		}
	}
}

func (s *sweeper) round(ctx context.Context) error {
	if err := s.claim(ctx); err != nil || !s.env().Usable() {
		return err
	}
	if err := s.establishBucket(ctx); err != nil {
		return err
	}
	marking := s.markInherited(ctx)
	found, err := s.heartbeat(ctx)
	if err == nil {
		s.noteHeartbeat()
		err = s.sweep(ctx, found)
	}
	return errors.Join(marking, err)
}

// await calls a barrier of the control plane with a timeout.
func await(ctx context.Context, barrier func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	return barrier(ctx)
}

// claim records this node's bucket and a new owner ID in the catalog, unless the cluster already has an owner ID in
// that bucket or must keep using another bucket.
func (s *sweeper) claim(ctx context.Context) error {
	if s.env().Usable() {
		return nil
	}
	if err := await(ctx, s.control.Barrier); err != nil {
		return err
	}
	e := s.env()
	moves := e.Bucket.Location != "" && e.Bucket.Location != e.Location
	cmd, ok := e.Claim(moves && s.bucketInUse(), ident.NewIncarnation(), ident.NewIncarnation(), ident.NewIncarnation())
	if !ok {
		return nil
	}
	if err := s.writeHeartbeat(ctx, cmd.Bucket.Owner, cmd.Bucket.Heartbeats[0]); err != nil {
		return err
	}
	s.cfg.Log.Info("claiming the bucket", "bucket", cmd.Bucket.Location, "owner", cmd.Bucket.Owner)
	return s.propose(ctx, cmd)
}

// bucketInUse reports whether any topic is tiered or any object is in the catalog. A node that is configured with the
// wrong bucket calls it in every round, so it checks the scheduler's topics first. The scheduler may lag, so if it has
// no topics, the whole catalog is scanned to confirm that.
func (s *sweeper) bucketInUse() bool {
	s.mu.Lock()
	known := len(s.topics)
	s.mu.Unlock()
	return known > 0 || s.retiredObjects() > 0 ||
		slices.ContainsFunc(s.control.Topics(), func(t *catalog.Topic) bool { return tiering.UsageOf(t).Topics > 0 })
}

func (s *sweeper) writeHeartbeat(ctx context.Context, owner, value ident.Incarnation) error {
	return s.bucket.Put(ctx, tiering.HeartbeatKey(owner), strings.NewReader(value.String()))
}

// heartbeat replaces the heartbeat object, and returns its previous contents.
func (s *sweeper) heartbeat(ctx context.Context) (string, error) {
	owner := s.record().Owner
	found, err := s.readShort(ctx, tiering.HeartbeatKey(owner))
	if err != nil {
		return "", err
	}
	if err := await(ctx, s.control.Root().Barrier); err != nil {
		return "", err
	}
	e := s.env()
	if e.Bucket.Owner != owner {
		return "", catalog.ErrConflict
	}
	value, cmd := e.Heartbeat(found, ident.NewIncarnation(), ident.NewIncarnation())
	if cmd != nil {
		if err := s.propose(ctx, cmd); err != nil {
			return "", err
		}
	}
	if !e.Bucket.Contested && s.record().Contested {
		s.cfg.Log.Error("another cluster uses this cluster's objects: releases and deletions are stopped", "bucket", e.Location, "owner", owner)
	}
	return found, s.writeHeartbeat(ctx, owner, value)
}

// markInherited writes an heir marker for each other owner ID whose objects the catalog refers to, which keeps that
// owner from deleting them. It also deletes the markers that are no longer needed. An adopted owner gets a marker too,
// because its cluster may only have been paused.
func (s *sweeper) markInherited(ctx context.Context) error {
	b, needed := s.record(), map[ident.Incarnation]string{}
	need := func(owner ident.Incarnation) {
		if _, ok := needed[owner]; !ok && owner != b.Owner {
			needed[owner] = tiering.HeirKey(owner, b.Owner)
		}
	}
	s.mu.Lock()
	for _, t := range s.topics {
		for _, owner := range t.owners {
			need(owner)
		}
	}
	s.mu.Unlock()
	for _, v := range s.control.Vnodes() {
		for _, o := range s.retiredIn(v.Number) {
			need(o.Owner)
		}
	}
	for owner, key := range needed {
		if s.markers[owner] != key {
			if err := s.bucket.Put(ctx, key, strings.NewReader(b.Owner.String())); err != nil {
				return err
			}
			s.markers[owner] = key
		}
	}
	for owner, key := range s.markers {
		if _, ok := needed[owner]; !ok {
			if err := s.bucket.Delete(ctx, key); err != nil {
				return err
			}
			delete(s.markers, owner)
		}
	}
	return nil
}

// sweep starts the grace period of newly retired objects. Once that period has passed, it deletes the objects that this
// cluster may delete, and removes both the deleted and the inherited objects from the catalog.
func (s *sweeper) sweep(ctx context.Context, heartbeat string) error {
	seen := tiering.Evidence{Heartbeat: heartbeat, Heirs: map[ident.Incarnation][]string{}, Erased: s.purge.erasedObjects()}
	var heirs []string
	starts := map[ident.Timestamp]bool{}
	for _, v := range s.control.Vnodes() {
		// Stop in time for the next heartbeat, even if many objects are left. A read-only cluster leaves them all to its standby.
		for end := time.Now().Add(sweepIntervals * s.cfg.Interval); time.Now().Before(end) && !s.control.ReadOnly(); {
			e := s.env()
			retired := s.redate(s.retiredIn(v.Number), starts)
			seen.Erasing = slices.ContainsFunc(retired, func(o catalog.RetiredObject) bool { return !e.Bucket.Owns(o.Owner) }) &&
				slices.ContainsFunc(s.control.Topics(), func(t *catalog.Topic) bool { return len(t.Erasures) > 0 })
			plan := e.Sweep(retired, s.cfg.Grace, seen)
			if len(plan.Date)+len(plan.Delete)+len(plan.Forget)+len(plan.List) == 0 {
				break
			}
			for _, owner := range plan.List {
				keys, err := s.listHeirs(ctx, owner)
				if err != nil {
					return err
				}
				seen.Heirs[owner], heirs = keys, append(heirs, e.ForeignHeirs(owner, keys)...)
			}
			if err := s.apply(ctx, v.Number, e.Now, plan); err != nil {
				return err
			}
		}
	}
	s.ages.Retain(starts)
	s.setHeirs(heirs)
	return nil
}

// redate returns a copy of retired in which the start of each grace period is corrected for the clock steps since then. It
// adds the original times to starts.
func (s *sweeper) redate(retired []catalog.RetiredObject, starts map[ident.Timestamp]bool) []catalog.RetiredObject {
	history, elapsed := s.cfg.Clock.History()
	retired = slices.Clone(retired)
	for i := range retired {
		if since := retired[i].Since; since != 0 {
			retired[i].Since, starts[since] = s.ages.Date(history, elapsed, since, since), true
		}
	}
	return retired
}

func (s *sweeper) apply(ctx context.Context, v catalog.Vnode, now ident.Timestamp, plan tiering.Sweep) error {
	if len(plan.Date) > 0 {
		if err := s.propose(ctx, catalog.DateObjects{Vnode: v, Now: now, Objects: plan.Date}); err != nil {
			return err
		}
	}
	deleted, err := s.delete(ctx, plan.Delete)
	for _, list := range [][]catalog.ObjectID{deleted, plan.Forget} {
		if len(list) > 0 {
			err = errors.Join(err, s.propose(ctx, catalog.ForgetObjects{Vnode: v, Objects: list}))
		}
	}
	return err
}

// delete deletes objects and aborts their unfinished uploads. It stops at the first error, and returns the objects that
// it has deleted.
func (s *sweeper) delete(ctx context.Context, list []catalog.ObjectID) (deleted []catalog.ObjectID, err error) {
	gone := make([]bool, len(list))
	deleting, ctx := errgroup.WithContext(ctx)
	deleting.SetLimit(deleteConcurrency)
	for i, id := range list {
		deleting.Go(func() (err error) {
			if err = ctx.Err(); err == nil {
				err = s.bucket.AbortUploads(ctx, id.Key())
			}
			if err == nil {
				err = s.bucket.Delete(ctx, id.Key())
			}
			gone[i] = err == nil
			return err
		})
	}
	err = deleting.Wait()
	for i, id := range list {
		if gone[i] {
			deleted = append(deleted, id)
		}
	}
	return deleted, err
}

func (s *sweeper) listHeirs(ctx context.Context, owner ident.Incarnation) (keys []string, err error) {
	for o, err := range s.bucket.List(ctx, tiering.HeirsPrefix(owner)) {
		if err != nil {
			return nil, err
		}
		if keys = append(keys, o.Key); len(keys) == maxHeirs {
			break
		}
	}
	return keys, nil
}

func (t *Tier) setHeirs(keys []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heirs = keys
}

func (t *Tier) retiredIn(v catalog.Vnode) (list []catalog.RetiredObject) {
	t.control.View(func(c *catalog.Catalog) { list = c.State(v).RetiredObjects() })
	return list
}

// retiredObjects returns the number of objects that await deletion.
func (t *Tier) retiredObjects() (n int) {
	t.control.View(func(c *catalog.Catalog) {
		for _, s := range c.Vnodes() {
			n += s.CountRetiredObjects()
		}
	})
	return n
}
