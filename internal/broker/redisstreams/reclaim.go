package redisstreams

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// All streams of a tenant share one log, and a log can only lose its oldest segments. Space is reclaimed in four steps:
//
//  1. A survey estimates how much of the log is dead. The other steps run only if that is more than half, so each
//     byte that is copied frees at least one more. On a full disk less is enough, provided that the copies fit.
//  2. The open segments are sealed. The catalog entry that shows this is the cut.
//  3. Each stream is rewritten, unless it needs no records before the cut.
//  4. The segments before the cut are trimmed.
//
// Only the last step deletes anything, and only what the same broker has just made redundant. So no progress is stored:
// after a crash the work starts again, and several brokers may do it at once.

const (
	// reclaimInterval is how often topics are checked for disk space to reclaim. It is also how long readers of
	// the log have to finish old segments after the live data in them has been copied and before they are
	// deleted.
	reclaimInterval = 5 * time.Second
	// A topic is left alone while it has fewer than minReclaimBytes, and fewer than minReclaimSegments in each range.
	minReclaimBytes, minReclaimSegments = 1 << 20, 64
	// minDeadShareWhenFull is the share of garbage from which a topic is rewritten on a full disk.
	minDeadShareWhenFull = 0.2
	// surveyError is the typical error of a survey's estimate of that share.
	surveyError = 0.05
	// A survey, which estimates how much of the log is garbage, reads the whole log. The pause before the next
	// survey is the duration of the last one times surveyPauseFactor, or times idleSurveyPauseFactor if this
	// broker has only added entries since.
	surveyPauseFactor, idleSurveyPauseFactor = 20, 200
	// standbyDelay is how long other brokers wait before reclaiming, so that the leader of the topic's first
	// range normally does the work.
	standbyDelay = time.Minute
	// The pause after a failure doubles, because each attempt may copy a part of the failing stream again.
	minRetryPause, maxRetryPause = time.Minute, time.Hour
	maxConcurrentRewrites        = 16
)

type reclaimState struct {
	// cut is a snapshot of the topic's catalog entry, taken just after its segments were sealed to reclaim
	// their space. It is nil if no reclaim is in progress. It is kept after a failure, so that the next attempt
	// skips the streams that were already copied. redundant is set once no stream needs the sealed segments, so
	// that they can be deleted.
	cut       *catalog.Topic
	redundant bool
	// before, if not zero, limits the deletion to the segments whose records all precede this version.
	before keyindex.Version
	// surveyedBytes is the size of the topic when it was last found to have too little garbage to reclaim.
	surveyedBytes uint64
	// surveyed is when the last estimate of the log's garbage ended, and surveyTime is how long it took.
	surveyed   time.Time
	surveyTime time.Duration
	retryAt    time.Time
	retryPause time.Duration
}

func (s *Store) runReclaimer() {
	var changes controlplane.Delta
	for ; s.ctx.Err() == nil; tasks.Pause(s.ctx, reclaimInterval) {
		changes = s.broker.ChangesSince(changes.Version)
		for _, info := range changes.Topics {
			if !info.HoldsRedisStreams() && !(info.Settings.KeyIndex && slices.Contains(s.cfg.Topics, info.Name.Short())) {
				continue
			}
			if t := s.broker.Served(info.ID); t != nil {
				s.logOf(t)
			}
		}
		s.logs.Range(func(id, value any) bool {
			if l := value.(*logState); l.topic.Gone() {
				s.logs.Delete(id)
			} else if err := s.reclaim(l); err != nil && s.ctx.Err() == nil {
				l.retryPause = backoff.Policy{Min: minRetryPause, Max: maxRetryPause}.Next(l.retryPause)
				if status.CodeOf(err) == status.DiskFull {
					l.retryPause = reclaimInterval // no write succeeds until space is freed
				}
				l.retryAt = time.Now().Add(l.retryPause)
				s.cfg.Log.Warn("failed to reclaim the space of Redis streams", "topic", l.topic.Name(), "err", err)
			}
			return s.ctx.Err() == nil
		})
	}
}

// reclaim advances the reclaiming of a topic's disk space: it estimates the garbage, seals segments, rewrites
// streams or trims the log, depending on what is due.
func (s *Store) reclaim(l *logState) error {
	t := l.topic
	if !t.Info().RewritesStreams() || time.Now().Before(l.retryAt) {
		return nil
	}
	if l.redundant {
		complete, err := t.TrimSealed(s.ctx, l.cut, l.before)
		if complete {
			l.cut, l.before, l.redundant, l.retryPause = nil, keyindex.Version{}, false, 0
		}
		return err
	}
	if l.cut == nil {
		if err := s.cutIfMostlyDead(l); err != nil || l.cut == nil || l.redundant {
			return err
		}
	}
	err := s.makeRedundant(t, l.cut)
	l.redundant = err == nil
	return err
}

// cutIfMostlyDead estimates a topic's garbage if an estimate is due. If the log is worth rewriting,
// it seals the open segments and stores the resulting catalog entry in l.cut.
func (s *Store) cutIfMostlyDead(l *logState) error {
	size := l.topic.Bytes()
	if !l.surveyIsDue(size) {
		return nil
	}
	began := time.Now()
	l.changed.Store(false)
	dead, err := s.survey(l.topic)
	l.surveyed, l.surveyTime = time.Now(), min(time.Since(began), maxSurveyTime(size))
	switch full, live := l.topic.DiskFull(), min(1-dead+surveyError, 2*(1-dead)); {
	case err != nil:
	case (dead > 0.5 || full && dead >= minDeadShareWhenFull) && l.topic.HasSpaceToCopy(uint64(live*float64(size))):
		l.cut, err = l.topic.SealSegments(s.ctx)
	case dead > 0.5 || full && dead > 0:
		l.surveyedBytes = 0 // survey again, since space may be freed elsewhere
		err = s.cutDeadPrefix(l)
	default:
		l.surveyedBytes, l.retryPause = size, 0
	}
	return err
}

// maxSurveyTime caps the measured duration of a garbage estimate, from which the pause before the next one is
// computed. Under load most of that duration is spent waiting, not working.
func maxSurveyTime(size uint64) time.Duration {
	const base, perMiB = 100 * time.Millisecond, 5 * time.Millisecond
	return base + time.Duration(size>>20)*perMiB
}

// hasManySegments reports whether a topic's files are worth reclaiming, however small they are.
func hasManySegments(t *catalog.Topic) bool {
	return slices.ContainsFunc(t.Ranges, func(r *catalog.Range) bool { return len(r.Segments) >= minReclaimSegments })
}

func (l *logState) surveyIsDue(size uint64) bool {
	if size < minReclaimBytes && !hasManySegments(l.topic.Info()) || size == l.surveyedBytes && !l.changed.Load() {
		return false
	}
	if l.surveyed.IsZero() {
		l.surveyed = time.Now()
	}
	pause := idleSurveyPauseFactor * l.surveyTime
	if l.changed.Load() || l.topic.DiskFull() && l.surveyedBytes > 0 {
		pause = surveyPauseFactor * l.surveyTime
	}
	if !l.topic.ActiveRanges()[0].RemoteLeader().IsZero() {
		pause += standbyDelay
	}
	return time.Since(l.surveyed) >= pause
}

// makeRedundant appends the live contents of streams to the log again, until no stream needs the sealed
// segments that are being reclaimed.
//
// In a topic with weak durability, a failover can lose a copy that was already acknowledged. Sealing makes the
// surviving copies durable, and another pass then finds the lost ones.
func (s *Store) makeRedundant(t *topics.Topic, cut *catalog.Topic) error {
	for sealed := false; ; sealed = true {
		wrote, err := s.rewriteAll(t, cut)
		if err != nil || sealed && !wrote || !cut.Settings.Weak() && !t.Info().Settings.Weak() {
			return err
		}
		if _, err := t.SealSegments(s.ctx); err != nil {
			return err
		}
	}
}

// rewriteAll rewrites every stream that still needs records in the segments being reclaimed, and reports
// whether there were any.
func (s *Store) rewriteAll(t *topics.Topic, cut *catalog.Topic) (wrote bool, err error) {
	var written atomic.Uint64
	// Remember the streams already visited, up to a memory limit. This is only an optimization: rewriting a
	// stream a second time does nothing.
	const maxSeenBytes, seenOverhead = 4 << 20, 48
	seen, seenBytes := map[string]bool{}, 0
	rewrites, failed := errgroup.WithContext(s.ctx)
	rewrites.SetLimit(maxConcurrentRewrites)
	err = s.scan(t, func(r *record.Record, at keyindex.Version) error {
		if seen[string(r.Key)] {
			return nil
		}
		if seenBytes += seenOverhead + len(r.Key); seenBytes > maxSeenBytes {
			seen, seenBytes = map[string]bool{}, 0
		}
		seen[string(r.Key)] = true
		if after := firstVersionAfter(cut, r.Key); at.Compare(after) < 0 {
			job := rewriteJob{topic: t.Name(), key: bytes.Clone(r.Key), entries: true, frees: true, after: after, written: &written}
			rewrites.Go(func() error {
				if err := s.rewrite(job); err != nil {
					return fmt.Errorf("rewrite stream %q: %w", job.key, err)
				}
				return nil
			})
		}
		return failed.Err()
	})
	err = cmp.Or(rewrites.Wait(), err)
	return written.Load() > 0, err
}

// firstVersionAfter returns the version that separates a key's records in sealed segments, which all have lower
// versions, from its newer records. It uses the given snapshot of the topic's catalog entry.
func firstVersionAfter(cut *catalog.Topic, key []byte) keyindex.Version {
	at := keyspace.PositionOf(key)
	open := cut.Ranges[slices.IndexFunc(cut.Ranges, func(r *catalog.Range) bool { return !r.Sealed() && r.KeyRange.Contains(at) })].Open
	return keyindex.Version{Epoch: open.Epoch, Offset: open.Base}
}

// survey is a random sample of a log's records, weighted by size, from which the share of garbage in the log is
// estimated.
type survey struct {
	samples []sample
	random  *rand.Rand
	// stride is the mean number of bytes between two samples, and skip is the number until the next.
	stride, skip float64
}

type sample struct {
	key   []byte
	event redisstream.Event
	at    keyindex.Version
}

// maxSamples is the number of samples at which half of them are discarded.
const maxSamples = 128

// survey samples a topic's log and estimates the share of its bytes that no stream needs any more.
func (s *Store) survey(t *topics.Topic) (deadShare float64, err error) {
	// Seed with the log's size, so that different records are sampled once the log has grown.
	x := survey{stride: 1, random: rand.New(rand.NewPCG(t.Bytes(), 0))}
	if err := s.scan(t, x.add); err != nil {
		return 0, err
	}
	dead := 0
	for _, one := range x.samples {
		var live bool
		if err := s.do(t.Name(), one.key, func(t *Txn) { live = t.queue.history.IsLive(t.Stream, &one.event, one.at) }); err != nil {
			return 0, err
		}
		if !live {
			dead++
		}
	}
	return float64(dead) / float64(max(len(x.samples), 1)), nil
}

var errOtherData = errors.New("cannot free the space of Redis streams: the topic also has records without a key, or Durable Streams, and they would be lost")

// scan calls f for each record of a topic. It fails if a record does not belong to a Redis stream.
func (s *Store) scan(t *topics.Topic, f func(*record.Record, keyindex.Version) error) error {
	for req := (logreader.FetchRequest{Topic: t.Name(), MaxBytes: fetchBytes}); ; {
		d, err := s.fetch(s.ctx, req, func(r *record.Record, at keyindex.Version) error {
			if _, durable := redisstream.HeaderOf(r, durablestream.StateHeader); durable || r.Key == nil {
				return errOtherData
			}
			return f(r, at)
		})
		if err != nil || d.AtEnd {
			return err
		}
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}

func (x *survey) add(r *record.Record, at keyindex.Version) error {
	const recordOverhead = 8
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	if x.skip -= float64(size); x.skip >= 0 {
		return nil
	}
	e, _ := redisstream.Decode(r, r.AppendTime)
	e.Fields, e.Args = nil, nil
	for one := (sample{bytes.Clone(r.Key), e, at}); x.skip < 0; x.skip += x.random.ExpFloat64() * x.stride {
		if x.samples = append(x.samples, one); len(x.samples) == maxSamples {
			for i := range maxSamples / 2 {
				x.samples[i] = x.samples[2*i]
			}
			x.samples, x.stride = x.samples[:maxSamples/2], 2*x.stride
		}
	}
	return nil
}
