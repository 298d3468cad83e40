package bench

import (
	"context"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// group measures a consumer group on a topic with many ranges under write load: poll and commit latency, and
// the effect of a member joining. If Records is set, it instead measures how fast the group consumes an
// existing backlog.
func (r *run) group(ctx context.Context) error {
	if r.Records > 0 {
		return r.backlog(ctx)
	}
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	g := &groupRun{
		run: r, polls: NewLatencies(), commits: NewLatencies(), kept: NewLatencies(), settled: NewLatencies(),
		v: NewVerifier(r.content, r.ledger),
	}
	var took time.Duration
	spent, err := r.measureUsage(ctx, func() (err error) {
		took, err = g.follow(ctx)
		return err
	})
	if err != nil {
		return err
	}
	r.result.Errors, _ = r.ledger.Errors()
	r.count(g.read.Load(), took)
	r.result.Latency = "per poll, including the wait for the first record"
	r.result.Quantiles = g.polls.Quantiles()
	r.result.GroupTimes = g.times()
	spent()
	if err := r.floorAfter(ctx); err != nil {
		return err
	}
	if r.Verify {
		err = g.v.Complete()
		r.result.Verified = err == nil
	}
	return err
}

// GroupTimes reports the latencies seen by the members of a group.
type GroupTimes struct {
	CommitP50 float64 `json:"commit_p50_us"`
	CommitP99 float64 `json:"commit_p99_us"`
	CommitMax float64 `json:"commit_max_us"`
	// Joins counts the joins under load. SettleP50 and SettleMax are the times from a join until every member
	// has an assignment.
	Joins     int     `json:"joins_made"`
	SettleP50 float64 `json:"join_settled_p50_us"`
	SettleMax float64 `json:"join_settled_max_us"`
	// KeptPolls, KeptP50, KeptP99 and KeptMax are the count and latencies of polls made during a rebalance.
	// They cover only members whose assignment stayed the same size.
	KeptPolls int     `json:"kept_polls"`
	KeptP50   float64 `json:"kept_poll_p50_us"`
	KeptP99   float64 `json:"kept_poll_p99_us"`
	KeptMax   float64 `json:"kept_poll_max_us"`
}

// readerName is the name of the benchmark's group or queue.
const readerName = "bench"

// groupRun holds the state of the group workload.
type groupRun struct {
	*run
	// These are latency histograms. "polls" covers polls while the group is stable, and "commits" covers
	// commits. "kept" covers polls by unaffected members while another member joins. "settled" holds the
	// duration of each rebalance.
	polls, commits, kept, settled *Latencies
	joins, keptPolls              int

	members []*member
	reading sync.WaitGroup
	cancel  context.CancelCauseFunc
	// phase is incremented when a member joins, when it leaves, and when the group is stable again.
	phase atomic.Int64
	// read counts the records consumed. target is the number written, or 0 until writing has finished.
	read, target atomic.Uint64

	mu   sync.Mutex // guards the fields below and member.joinPolls
	v    *Verifier
	over time.Time // time of the last non-empty poll
}

// The phases of a join-and-leave cycle. The current one is groupRun.phase modulo the number of phases.
const (
	quiet = iota
	joining
	leaving
	phases
)

// member is one member of the benchmark's group.
type member struct {
	*groupRun
	*client.Member
	index int
	left  chan struct{} // closed to make the member leave
	gone  chan struct{} // closed when the member has left
	// joinPolls holds this member's poll latencies while another member is joining the group.
	joinPolls []time.Duration
}

// follow runs the write load while the members read and an extra member repeatedly joins and leaves. It returns
// the time until all records were read.
func (s *groupRun) follow(ctx context.Context) (time.Duration, error) {
	ctx, s.cancel = context.WithCancelCause(ctx)
	defer s.cancel(nil)
	defer s.reading.Wait() // on return, the members stop because all records are read or ctx is canceled
	s.progressf("starting %d members", s.Members)
	for range s.Members + 1 {
		if _, err := s.dial(ctx); err != nil {
			return 0, err
		}
	}
	for i := range s.Members {
		m, err := s.startMember(ctx, i)
		if err != nil {
			s.cancel(err)
			return 0, err
		}
		s.members = append(s.members, m)
	}
	if _, err := s.awaitAssignment(ctx, s.Members); err != nil {
		s.cancel(err)
		return 0, err
	}
	s.progressf("writing with %d members and %d joins", s.Members, s.Joins)
	began := time.Now()
	writing, stop := context.WithCancel(ctx)
	var coming sync.WaitGroup
	coming.Go(func() {
		if err := s.churn(ctx, writing.Done()); err != nil {
			s.cancel(err)
		}
	})
	_, err := (&load{run: s.run, times: NewLatencies()}).write(ctx)
	stop()
	coming.Wait()
	if err != nil {
		s.cancel(err)
		return 0, context.Cause(ctx)
	}
	s.target.Store(max(s.ledger.Acked(), 1))
	s.reading.Wait()
	return s.over.Sub(began), context.Cause(ctx)
}

// startMember joins member i to the group on its own connection and starts its read loop.
func (s *groupRun) startMember(ctx context.Context, i int) (*member, error) {
	joined, err := s.clients[s.Connections+i].Group(s.names[0], readerName).Join(ctx,
		client.MemberName(strconv.Itoa(i)), client.PollMaxWait(pollWait))
	if err != nil {
		return nil, err
	}
	m := &member{groupRun: s, Member: joined, index: i, left: make(chan struct{}), gone: make(chan struct{})}
	s.reading.Go(func() {
		defer close(m.gone)
		if err := m.readAll(ctx); err != nil {
			s.cancel(err)
		}
	})
	return m, nil
}

// pollWait limits each poll, so that a member notices promptly when it should stop.
const pollWait = 100 * time.Millisecond

// readAll polls and commits until the group has read all records or the member is asked to leave.
func (m *member) readAll(ctx context.Context) error {
	for got := time.Now(); !m.done(got); {
		phase, began := m.phase.Load(), time.Now()
		recs, err := m.Poll(ctx)
		if err != nil {
			return err
		}
		if len(recs) == 0 {
			continue
		}
		got = time.Now()
		if err := m.take(recs, phase, got.Sub(began)); err != nil {
			return err
		}
		if err := m.Commit(ctx); err != nil {
			return err
		}
		m.commits.Add(m.index, time.Since(got))
		m.read.Add(uint64(len(recs)))
	}
	return m.Close()
}

// done reports whether the member should stop: it was asked to leave, or writing has finished and the group has
// read everything or stalled. The argument is the time at which the member last received records.
func (m *member) done(got time.Time) bool {
	select {
	case <-m.left:
		return true
	default:
	}
	target := m.target.Load()
	return target > 0 && (m.read.Load() >= target || time.Since(got) > stallTimeout)
}

// take verifies the records of a poll and records its latency. The histogram depends on whether a member was
// joining or leaving when the poll started.
func (m *member) take(recs []record.Record, phase int64, took time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.over = time.Now()
	switch {
	case phase%phases == quiet && phase == m.phase.Load():
		m.polls.Add(m.index, took)
	case phase%phases != leaving: // the poll overlapped a join
		m.joinPolls = append(m.joinPolls, took)
	}
	if !m.Verify {
		return nil
	}
	for _, rec := range recs {
		if err := m.v.Check(rec.Key, rec.Value); err != nil {
			return err
		}
	}
	return nil
}

// churn runs Joins join-and-leave cycles at regular intervals, or fewer if writing ends first.
func (s *groupRun) churn(ctx context.Context, written <-chan struct{}) error {
	ticks := time.NewTicker(s.Duration / time.Duration(s.Joins+1))
	defer ticks.Stop()
	for s.joins < s.Joins {
		select {
		case <-ticks.C:
		case <-written:
			return nil
		}
		if err := s.join(ctx); err != nil {
			return err
		}
		s.joins++
	}
	return nil
}

// join adds a member, waits for the rebalance, and removes the member again.
func (s *groupRun) join(ctx context.Context) error {
	before, err := s.awaitAssignment(ctx, s.Members)
	if err != nil {
		return err
	}
	began := time.Now()
	s.phase.Add(1)
	m, err := s.startMember(ctx, s.Members)
	if err != nil {
		return err
	}
	after, err := s.awaitAssignment(ctx, s.Members+1)
	if err != nil {
		return err
	}
	s.settled.Add(0, time.Since(began))
	s.phase.Add(1)
	close(m.left)
	<-m.gone
	if _, err := s.awaitAssignment(ctx, s.Members); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, m := range s.members {
		if name := strconv.Itoa(i); before[name] == after[name] {
			for _, took := range m.joinPolls {
				s.kept.Add(i, took)
			}
			s.keptPolls += len(m.joinPolls)
		}
		m.joinPolls = nil
	}
	s.phase.Add(1)
	return nil
}

// awaitAssignment waits until the group has the given number of members, each with an assignment. It returns
// the size of each member's assignment, by member name.
func (s *groupRun) awaitAssignment(ctx context.Context, members int) (map[string]int, error) {
	looks := time.NewTicker(time.Millisecond)
	defer looks.Stop()
	for since := time.Now(); time.Since(since) < stallTimeout; {
		info, err := s.clients[0].Group(s.names[0], readerName).Describe(ctx)
		if err != nil {
			return nil, err
		}
		parts, least := map[string]int{}, math.MaxInt
		for _, m := range info.Members {
			parts[m.Name] = m.Parts
			least = min(least, m.Parts)
		}
		if len(parts) == members && least > 0 {
			return parts, nil
		}
		select {
		case <-looks.C:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return nil, status.New(status.Unavailable, "the group of %d members did not finish rebalancing within %s", members, stallTimeout)
}

// times summarizes the measurements.
func (s *groupRun) times() *GroupTimes {
	commits, settled, kept := s.commits.Quantiles(), s.settled.Quantiles(), s.kept.Quantiles()
	return &GroupTimes{
		CommitP50: commits.P50, CommitP99: commits.P99, CommitMax: commits.Max,
		Joins: s.joins, SettleP50: settled.P50, SettleMax: settled.Max,
		KeptPolls: s.keptPolls, KeptP50: kept.P50, KeptP99: kept.P99, KeptMax: kept.Max,
	}
}
