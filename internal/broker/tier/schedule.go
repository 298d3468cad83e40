package tier

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// maxBackoffIntervals limits the pause after failures, in units of Config.Interval.
const maxBackoffIntervals = 32

// topic is the scheduler's summary of a topic that is tiered or has objects in the bucket. It is immutable.
type topic struct {
	usage tiering.Usage
	// owners lists the owner IDs under which the topic's objects were written.
	owners []ident.Incarnation
	// until is when the topic's plan expires and must be recomputed, or 0 if it does not expire.
	until ident.Timestamp
}

// job is a tiering.Job with its retry state. A running job belongs to its goroutine until that goroutine sends it to
// scheduler.finished.
type job struct {
	tiering.Job
	topic   ident.TopicID
	running bool
	retry   retryState
	err     error
}

// retryState is the pause after the latest failure, and when it ends.
type retryState struct {
	pause time.Duration
	until time.Time
}

func (b *retryState) fail(interval time.Duration) {
	b.pause = backoff.Policy{Min: interval, Max: maxBackoffIntervals * interval}.Next(b.pause)
	b.until = time.Now().Add(b.pause)
}

func (b *retryState) waiting() bool { return time.Now().Before(b.until) }

// scheduler keeps a plan (the segments to upload or release) for each tiered topic, and runs a job for each such
// segment, oldest first. It examines only the topics that have changed. One goroutine owns it.
type scheduler struct {
	*Tier
	// tasks holds the remaining tasks of the topics that have any.
	tasks map[ident.TopicID][]tiering.Task
	// version is the catalog version that the plans reflect. stale holds the topics whose plans must be recomputed even
	// if their catalog entries have not changed.
	version controlplane.Version
	stale   map[ident.TopicID]bool
	// jobs holds the jobs that are running or wait for a retry.
	jobs     map[ident.SegmentID]*job
	running  int
	finished chan *job
	// retry pauses all jobs after the bucket has failed.
	retry retryState
	// basis holds the cluster-wide inputs of the plans; when it changes, all plans are recomputed. until is the
	// earliest time at which a plan expires, or 0.
	basis basis
	until ident.Timestamp
}

type basis struct {
	members, clock uint64
	owner          ident.Incarnation
	adopted        int
	contested      bool
}

func newScheduler(t *Tier) *scheduler {
	return &scheduler{
		Tier: t, tasks: map[ident.TopicID][]tiering.Task{}, stale: map[ident.TopicID]bool{},
		jobs: map[ident.SegmentID]*job{}, finished: make(chan *job, t.cfg.Uploads),
	}
}

func (s *scheduler) run(ctx context.Context) {
	ticker := time.NewTicker(s.cfg.Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			s.refresh()
		case j := <-s.finished:
			s.finish(j)
		}
		for s.running < s.cfg.Uploads && !s.retry.waiting() && s.startNext(ctx) {
		}
	}
}

// refresh makes new plans for the topics whose plans are outdated.
func (s *scheduler) refresh() {
	delta, changed := s.control.ChangesSince(s.version), s.stale
	s.version, s.stale = delta.Version, map[ident.TopicID]bool{}
	for _, info := range delta.Topics {
		if s.topics[info.ID] != nil || info.Settings.Tiered() || info.HasObjects() {
			changed[info.ID] = true
		}
	}
	for _, id := range delta.Deleted {
		changed[id] = true
	}
	members, clock, e := s.cfg.Members.Generation(), s.cfg.Clock.Generation(), s.env()
	now := basis{members, clock, e.Bucket.Owner, len(e.Bucket.Adopted), e.Bucket.Contested}
	if all := delta.All || now != s.basis; all || s.until != 0 && e.Now >= s.until {
		s.basis, s.until = now, 0
		for id, t := range s.topics {
			if all || t.until != 0 && e.Now >= t.until {
				changed[id] = true
			} else {
				s.expireAt(t.until)
			}
		}
	}
	for id := range changed {
		s.plan(e, id)
	}
	if len(changed) > 0 {
		s.dropObsoleteJobs()
	}
}

func (s *scheduler) expireAt(t ident.Timestamp) {
	if t != 0 && (s.until == 0 || t < s.until) {
		s.until = t
	}
}

func (s *scheduler) plan(e *tiering.Env, id ident.TopicID) {
	delete(s.tasks, id)
	var t *topic
	if info := s.lookup(id); info != nil && (info.Settings.Tiered() || info.HasObjects()) {
		tasks, until := e.Plan(info)
		if len(tasks) > 0 {
			s.tasks[id] = tasks
		}
		s.expireAt(until)
		t = &topic{usage: tiering.UsageOf(info), until: until}
		for o := range info.Objects() {
			if !slices.Contains(t.owners, o.Owner) {
				t.owners = append(t.owners, o.Owner)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.topics[id] = t; t == nil {
		delete(s.topics, id)
	}
}

// dropObsoleteJobs forgets the failed jobs whose segments need no more work.
func (s *scheduler) dropObsoleteJobs() {
	maps.DeleteFunc(s.jobs, func(id ident.SegmentID, j *job) bool {
		return !j.running && !slices.ContainsFunc(s.tasks[j.topic], func(t tiering.Task) bool { return t.Segment == id })
	})
}

// startNext starts the job of the oldest segment that is not running or waiting, and reports whether there was one.
func (s *scheduler) startNext(ctx context.Context) bool {
	var next *job
	for id, tasks := range s.tasks {
		i := slices.IndexFunc(tasks, func(t tiering.Task) bool {
			j := s.jobs[t.Segment]
			return j == nil || !j.running && !j.retry.waiting()
		})
		if i >= 0 && (next == nil || tasks[i].LastTime < next.LastTime) {
			next = &job{Job: tiering.Job{Task: tasks[i]}, topic: id}
		}
	}
	if next == nil {
		return false
	}
	if failed := s.jobs[next.Segment]; failed != nil {
		next = failed
	}
	s.jobs[next.Segment], next.running = next, true
	s.running++
	return s.cfg.Go(func() {
		next.err = s.runJob(ctx, next)
		s.finished <- next
	})
}

func (s *scheduler) finish(j *job) {
	s.running--
	j.running = false
	// The job may have ended because the topic or the nodes changed, so make a new plan at the next tick.
	s.stale[j.topic] = true
	if j.err == nil {
		s.retry = retryState{}
		delete(s.jobs, j.Segment)
		s.tasks[j.topic] = slices.DeleteFunc(s.tasks[j.topic], func(t tiering.Task) bool { return t.Segment == j.Segment })
		return
	}
	j.Failed()
	j.retry.fail(s.cfg.Interval)
	if errors.As(j.err, new(*objstore.Error)) && !errors.Is(j.err, objstore.ErrNotFound) && !s.retry.waiting() {
		s.retry.fail(s.cfg.Interval)
	}
	if t := s.lookup(j.topic); t != nil && !errors.Is(j.err, catalog.ErrConflict) && s.cfg.Context.Err() == nil {
		s.cfg.Log.Warn("failed to move segment to the bucket", "topic", t.Name.Short(), "segment", j.Segment, "err", j.err)
	}
}
