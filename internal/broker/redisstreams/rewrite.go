package redisstreams

import (
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
)

// rewriteJob is a request to append a stream's current state to the log, so that its older records are no
// longer needed.
type rewriteJob struct {
	topic string
	key   []byte
	// entries is set if the stream's entries are appended again too. Otherwise the job is a checkpoint, which
	// appends only the stream's metadata and consumer groups.
	entries bool
	// after makes the rewrite conditional: it is skipped if the stream needs no records older than this
	// version.
	after keyindex.Version
	// hinted makes the last record of the stream's new copy point to the first, so that loading the stream can
	// start there. The first record's version must be known for that, so the copy takes at least two batches.
	hinted bool
	// always makes a checkpoint save the metadata of a stream that has no groups.
	always bool
	// frees is set if segments are deleted once the job is done. It may then use the reserve of a full disk.
	frees bool
	// written, if not nil, is increased by the estimated size of the events.
	written *atomic.Uint64
}

// rewriteStepBytes is the approximate size of one batch of a rewrite. A rewrite delays a command on the stream
// by at most one such batch.
const rewriteStepBytes = 256 << 10

// rewrite appends a stream's current state to the log again, in steps. Each step is an ordinary operation on
// the stream, so it is ordered with the commands of all brokers.
func (s *Store) rewrite(job rewriteJob) error {
	progress := redisstream.Rewrite{Entries: job.entries}
	for first := true; !progress.Done(); first = false {
		var next redisstream.Rewrite
		var events []redisstream.Event
		var skip bool
		err := s.do(job.topic, job.key, func(t *Txn) {
			history, budget := &t.queue.history, rewriteStepBytes
			if first {
				skip = !job.entries && !job.always && len(t.Groups()) == 0 ||
					job.entries && history.Base != keyindex.Version{} && history.Base.Compare(job.after) >= 0
				if progress.Token = history.Version.String(); job.hinted {
					budget = 0
				}
			}
			if !skip {
				next, events = progress.Step(t.Stream, budget, t.Fields)
				t.events, t.queue.rewriting = append(t.events, events...), job.frees
			}
		})
		if err != nil || skip {
			return err
		}
		if progress = next; job.written != nil {
			job.written.Add(uint64(sizeOf(events)))
		}
	}
	return nil
}

// scheduleRewrite queues a background job that appends the whole stream to the log again if replaying it has
// become expensive, or only its consumer groups if retention may soon delete them. If too many jobs are
// waiting, a later command tries again.
func (q *Queue) scheduleRewrite() {
	job := rewriteJob{topic: q.topic, key: q.key}
	switch {
	case q.history.NeedsRewrite(&q.state) && q.log.topic.Info().RewritesStreams():
		job.entries, job.hinted, job.after = true, true, q.history.Base
		job.after.Offset++
	case q.needsCheckpoint():
		q.lastCheckpoint, q.checkpointLogBytes = time.Now(), q.log.appended.Load()
	default:
		return
	}
	select {
	case q.store.rewrites <- job:
	default:
	}
}

func (s *Store) runRewrites() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case job := <-s.rewrites:
			if err := s.rewrite(job); err != nil && s.ctx.Err() == nil {
				s.cfg.Log.Warn("failed to rewrite a Redis stream", "topic", job.topic, "err", err)
				tasks.Pause(s.ctx, time.Second)
			}
		}
	}
}
