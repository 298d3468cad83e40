package erasure

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/broker/topics"
)

const (
	// streamRetryInterval is how long the failure to erase a topic's streams is reported before the next attempt.
	streamRetryInterval = 30 * time.Second
	// maxStreamJobs limits the topics whose streams are erased at a time.
	maxStreamJobs = 4
	// streamCacheBytes is the memory for the streams of a node that does not serve Redis.
	streamCacheBytes = 1 << 20
)

// streamEraser erases the removed entries of Redis streams in the background.
type streamEraser struct {
	cfg *Config

	mu      sync.Mutex
	store   *redisstreams.Store
	logs    map[*topics.Topic]*streamLog
	running int
}

// streamLog is the state of one topic.
type streamLog struct {
	redisstreams.Erasure
	running bool
	// err is the result of the last job, which had the given cutoff and end.
	err    error
	cutoff ident.Timestamp
	ended  time.Time
}

func (s *streamEraser) use(store *redisstreams.Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store = store
}

// erase adds the state of a topic to p, and starts a job if it may have entries that were removed up to the cutoff.
func (s *streamEraser) erase(t *topics.Topic, unit ident.RangeID, cutoff ident.Timestamp, p *progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, info := s.logOf(t), t.Info()
	recent := !l.running && l.cutoff >= cutoff && time.Since(l.ended) < streamRetryInterval
	switch {
	case l.Covers(cutoff, s.cfg.Clock.Timestamp()):
		p.finish(info, unit, l.Retained)
	case recent && errors.Is(l.err, redisstreams.ErrHeld):
		p.finish(info, unit, "removed entries of Redis streams stay, because "+l.err.Error())
	case recent && l.err != nil:
		p.fail(info, l.err)
	default:
		if !l.running && s.running < maxStreamJobs {
			s.start(t, l, cutoff)
		}
		p.work(info)
	}
}

func (s *streamEraser) logOf(t *topics.Topic) *streamLog {
	if s.logs[t] == nil {
		if s.logs == nil {
			s.logs = map[*topics.Topic]*streamLog{}
		}
		if n := len(s.logs); n&(n-1) == 0 { // often enough to bound the map, at a constant cost per topic
			maps.DeleteFunc(s.logs, func(t *topics.Topic, _ *streamLog) bool { return t.Gone() })
		}
		s.logs[t] = &streamLog{}
	}
	return s.logs[t]
}

// start runs a job for a topic. The caller must hold s.mu.
func (s *streamEraser) start(t *topics.Topic, l *streamLog, cutoff ident.Timestamp) {
	ctx := s.cfg.Context
	if s.store == nil {
		s.store = redisstreams.New(ctx, redisstreams.Config{Broker: s.cfg.Streams, Log: s.cfg.Log, Limits: redisstreams.Limits{CacheBytes: streamCacheBytes}})
	}
	store, state := s.store, l.Erasure
	l.running = s.cfg.Go(func() {
		err := store.Erase(ctx, t, cutoff, &state)
		s.mu.Lock()
		defer s.mu.Unlock()
		*l = streamLog{Erasure: state, err: err, cutoff: cutoff, ended: time.Now()}
		s.running--
	})
	if l.running {
		s.running++
	}
}
