package coordinator

import (
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/trend"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/ownership"
)

// verifiedPerRound is the number of recorded readers whose existence one round checks.
const verifiedPerRound = 64

// historian drives a trend.Recorder, and implements session.Observer. It measures a reader as a listing does, from its stored
// state. The first shard of a queue records the whole queue, and the others notify it of their changes.
type historian struct {
	c        *Coordinator
	recorder *trend.Recorder
	// wake has an element if a reader or a shard may have changed since the last round began.
	wake chan struct{}

	mu sync.Mutex
	// changedShards holds the queues of which a shard other than the first has changed here, by key.
	changedShards map[string]*peerpb.QueuePartRequest
}

func newHistorian(c *Coordinator) *historian {
	return &historian{
		c: c, recorder: trend.NewRecorder(c.cfg.HistoryBytes), wake: make(chan struct{}, 1), changedShards: map[string]*peerpb.QueuePartRequest{},
	}
}

// HistoryBytes returns the memory that is counted against Config.HistoryBytes.
func (c *Coordinator) HistoryBytes() int64 { return c.history.recorder.Bytes() }

func (h *historian) OnLoad(s *session.Target, stored *ownership.Stored) {
	if s.Part.Number == 0 {
		h.recorder.Loaded(h.c.b.Now(), s.Key, stored.Version, stored.Written)
	}
}

func (h *historian) OnWrite(s *session.Target, version string, changed bool) {
	switch {
	case s.Part.Number == 0 && !changed:
		h.recorder.Rewritten(s.Key, version)
	case s.Part.Number == 0:
		if h.recorder.Changed(h.c.b.Now(), s.Key, version) {
			h.schedule()
		}
	case changed:
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.changedShards[string(s.Key)] == nil {
			h.changedShards[string(s.Key)] = &peerpb.QueuePartRequest{Topic: s.Topic, Queue: s.Name, Kind: peerpb.QueuePartRequest_KIND_NOTE_CHANGE}
			h.schedule()
		}
	}
}

func (h *historian) OnDelete(s *session.Target) { h.recorder.Forget(s.Key) }

func (h *historian) OnShardChange(s *session.Target) {
	if h.recorder.Changed(h.c.b.Now(), s.Key, "") {
		h.schedule()
	}
}

func (h *historian) schedule() {
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// run measures the changed readers one step after the first change. It has no timer while nothing changes.
func (h *historian) run() {
	env := h.c.env
	for {
		select {
		case <-h.wake:
		case <-env.Ctx.Done():
			return
		}
		if env.Await(env.Ctx, nil, trend.Step) != nil {
			return
		}
		select {
		case <-h.wake: // this round covers those changes too
		default:
		}
		h.recordChanged()
	}
}

// recordChanged takes a sample of each reader that has changed. A failure leaves a gap.
func (h *historian) recordChanged() {
	ctx, cancel := context.WithTimeout(h.c.env.Ctx, trend.Step)
	defer cancel()
	var round errgroup.Group
	round.SetLimit(measureConcurrency)
	start := func(f func(context.Context)) {
		round.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, lagTimeout)
			defer cancel()
			f(ctx)
			return nil
		})
	}
	for _, m := range h.takeChangedShards() {
		start(func(ctx context.Context) { _, _ = h.c.Handle(ctx, coord.TypeQueuePart, m) })
	}
	due := h.recorder.TakeDue()
	for _, key := range due {
		start(func(ctx context.Context) { h.record(ctx, []byte(key)) })
	}
	for _, key := range h.recorder.NextToVerify(verifiedPerRound) {
		if !slices.Contains(due, key) {
			start(func(ctx context.Context) { h.forgetIfDeleted(ctx, []byte(key)) })
		}
	}
	_ = round.Wait() // the goroutines always return nil
}

func (h *historian) forgetIfDeleted(ctx context.Context, key []byte) {
	if l, err := h.c.dir.LookUp(ctx, key); err == nil && l.State() == nil {
		h.recorder.Forget(key)
	}
}

func (h *historian) takeChangedShards() (notices []*peerpb.QueuePartRequest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.c.requireHistory() == nil {
		for _, key := range slices.Sorted(maps.Keys(h.changedShards)) {
			notices = append(notices, h.changedShards[key])
		}
	}
	clear(h.changedShards)
	return notices
}

func (h *historian) record(ctx context.Context, key []byte) {
	began := h.c.b.Now()
	h.measure(ctx, key, ident.TopicID{}, func(topic ident.TopicID, b trend.Backlog) { h.recorder.Add(began, key, topic, b) })
}

// measure calls f with the backlog of a reader in each of its topics that can be measured, or in only one if that is not zero.
func (h *historian) measure(ctx context.Context, key []byte, only ident.TopicID, f func(ident.TopicID, trend.Backlog)) {
	c := h.c
	if directory.Kind(key[0]) == directory.KafkaGroup {
		h.measureKafka(ctx, key, only, f)
		return
	}
	to, exists := c.sessions.TargetOf(key)
	if !exists {
		h.recorder.Forget(key)
		return
	}
	r := listedReader{ReaderLag: &quirev1.ReaderLag{Topic: to.Topic, Name: to.Name, IsQueue: to.Kind == directory.Queue}, key: key}
	if deleted, err := c.measureStored(ctx, r); deleted {
		h.recorder.Forget(key)
	} else if err == nil {
		f(ident.TopicID(key[1:]), backlogOf(r.ReaderLag))
	}
}

func (h *historian) measureKafka(ctx context.Context, key []byte, only ident.TopicID, f func(ident.TopicID, trend.Backlog)) {
	g, err := h.c.kafka.LookUp(ctx, key)
	if err != nil {
		return
	} else if g == nil {
		h.recorder.Forget(key)
		return
	}
	for _, t := range h.c.kafka.TopicsOf(g) {
		if r := h.c.kafkaReader(g, t, nil); (only == ident.TopicID{} || only == t.ID) && r.measure(ctx) == nil {
			f(t.ID, backlogOf(r.ReaderLag))
		}
	}
}

func backlogOf(r *quirev1.ReaderLag) trend.Backlog {
	return trend.Backlog{
		Lag: r.Lag.Records, Ready: r.Counts.GetReady(), Leased: r.Counts.GetLeased(), Retrying: r.Counts.GetRetrying(),
		Since: ident.Timestamp(r.Lag.OldestUs), Estimated: r.Lag.Estimated || r.Counts.GetEstimated(),
	}
}

// History returns what is known even if the topic is unavailable, because it matters most during an outage.
func (h *historian) History(ctx context.Context, s *session.Target, m *quirev1.ReaderHistoryRequest) (*quirev1.ReaderHistoryResponse, error) {
	topic, err := h.c.b.TopicID(m.Topic)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	now := h.c.b.Now()
	var current *trend.Backlog
	h.measure(ctx, s.Key, topic, func(_ ident.TopicID, b trend.Backlog) { current = &b })
	samples, limited := h.recorder.Query(now, s.Key, topic, current)
	points := trend.Points(now, samples, s.Kind == directory.Queue, func(from, length ident.Timestamp, intervals int) []uint64 {
		counts, _ := h.c.b.CountAppended(ctx, m.Topic, from, length, intervals) // a failure leaves a gap
		return counts
	})
	out := &quirev1.ReaderHistoryResponse{
		FromUs: int64(now) - trend.Span.Microseconds(), ToUs: int64(now), StepUs: trend.Step.Microseconds(), Limited: limited,
	}
	for _, p := range points {
		out.Points = append(out.Points, &quirev1.HistoryPoint{
			TimeUs: int64(p.At), Lag: p.Lag, Ready: p.Ready, Leased: p.Leased, Retrying: p.Retrying, Estimated: p.Estimated, AfterGap: p.AfterGap,
		})
	}
	return out, nil
}
