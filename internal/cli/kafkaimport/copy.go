package kafkaimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/status"
)

// CatchUp copies at least the records that are committed at the source when it is called.
func (im *Import) CatchUp(ctx context.Context) error {
	err := im.catchUp(ctx)
	if errors.Is(err, errOutOfRange) {
		err = im.catchUp(ctx) // the new bounds show what has happened
	}
	return im.explain(err)
}

func (im *Import) catchUp(ctx context.Context) error {
	began := time.Now()
	if err := im.refresh(ctx); err != nil {
		return err
	}
	behind := im.state.behind(im.source.bounds) > 0
	if following := im.offsets != nil; following && behind {
		// Another writer may have appended since the last round.
		if err := im.readBack(ctx); err != nil {
			return err
		}
	}
	im.rewind()
	for last := false; !last; {
		var targets []int64
		targets, last = im.state.nextStage(im.source.bounds, im.cfg.Elastic)
		if err := im.copyUpTo(ctx, targets); err != nil {
			return err
		}
	}
	if err := im.fillEnds(ctx); err != nil {
		return err
	}
	if behind {
		im.checkTombstones()
	}
	if err := im.verify(ctx, 0); err != nil {
		return err
	}
	return im.noteCaughtUp(ctx, began)
}

func (im *Import) rewind() {
	im.interruptions = im.cfg.Source.interruptions.Load()
	im.offsets.rewind(im.state, im.source.bounds)
}

// maxFruitlessRewinds is how often an import rewinds without copying anything before it fails. That happens only if the
// source closes its connection after every response, and one batch fills a response.
const maxFruitlessRewinds = 50

// copyUpTo copies each partition up to its target.
func (im *Import) copyUpTo(ctx context.Context, targets []int64) error {
	for turn, rewinds := 0, 0; ; {
		im.cfg.Progress(im.Status())
		spans := im.offsets.upTo(targets)
		if len(spans) == 0 {
			return nil
		}
		if rewinds > maxFruitlessRewinds {
			return status.New(status.Unavailable, "the connection to the source was interrupted %d times without progress; "+
				"it must last for two fetches in a row, so check any proxy in between", rewinds)
		}
		list, err := im.cfg.Source.fetch(ctx, im.source, spans, turn)
		if err != nil {
			return err
		}
		if im.cfg.Source.interruptions.Load() != im.interruptions {
			// The response may be from another log than the previous one. That shows only where it starts at the last record.
			im.rewind()
			list = slices.DeleteFunc(list, func(f fetched) bool { return f.from != im.offsets[f.partition] })
			rewinds++
		}
		advanced := false
		for i := range list {
			f := &list[i]
			if err := im.state.checkFetched(f); err != nil {
				return im.saveRefusal(ctx, err)
			}
			im.offsets[f.partition], advanced = f.to, advanced || f.to > im.state.Partitions[f.partition].Next
		}
		if advanced {
			if err := im.copy(ctx, list); err != nil {
				return err
			}
			turn, rewinds = turn+1, 0
		}
	}
}

// saveRefusal saves a checkpoint that has found the source to have lost records, and returns that error.
func (im *Import) saveRefusal(ctx context.Context, refusal error) error {
	return errors.Join(refusal, im.store.save(ctx, im.state))
}

// checkTombstones warns, once in a run, if the records that have just been fetched were old enough to have lost tombstones.
func (im *Import) checkTombstones() {
	if age := time.Since(im.state.CaughtUp); im.tombstones.exceededBy(age) {
		im.cfg.Warn("topic %s is compacted, and the import was up to %s behind, which exceeds its delete.retention.ms=%d: keys that were deleted "+
			"meanwhile may remain in the copy; raise that config and import into a new topic", im.cfg.Topic, age.Round(time.Millisecond), im.tombstones.millis)
		im.tombstones = tombstoneRetention{}
	}
}

// caughtUpSaveInterval is how often a run that has nothing to copy saves its checkpoint.
const caughtUpSaveInterval = time.Minute

func (im *Import) noteCaughtUp(ctx context.Context, at time.Time) error {
	if im.state.CaughtUp = at; at.Sub(im.savedCaughtUp) < caughtUpSaveInterval {
		return nil
	}
	im.savedCaughtUp = at
	return im.store.save(ctx, im.state)
}

// refresh reads the source's bounds, and deals with the offsets that it has deleted.
func (im *Import) refresh(ctx context.Context) error {
	source, err := im.cfg.Source.describe(ctx, im.cfg.Topic)
	if err != nil {
		return err
	}
	deleted, err := im.state.reconcile(source.identity, source.bounds, im.cfg.Elastic)
	if im.source = source; err != nil {
		return err
	}
	if err := im.state.checkBounds(source.bounds); err != nil {
		return im.saveRefusal(ctx, err)
	}
	if err := im.addPartitions(ctx); err != nil || len(deleted) == 0 {
		return err
	}
	for _, span := range deleted {
		what := fmt.Sprintf("the source deleted offsets %d to %d of partition %d before they were copied", span.from, span.to-1, span.partition)
		if !im.cfg.SkipDeleted {
			return status.New(status.ConditionFailed, "%s; raise its retention, and accept the loss with --skip-deleted", what)
		}
		im.cfg.Warn("topic %s: %s", im.cfg.Topic, what)
		im.state.advance(span.partition, span.to)
		im.deleted += span.to - span.from
	}
	return im.store.save(ctx, im.state)
}

// copy stores the records of a fetch and saves the checkpoint.
func (im *Import) copy(ctx context.Context, list []fetched) error {
	records, rejects, err := im.admit(list)
	if err != nil {
		return err
	}
	if len(rejects) > 0 { // before later records make it impossible to store them at their offsets
		if err := im.cfg.Rejects.add(im.cfg.Topic, rejects); err != nil {
			return err
		}
		im.rejected += uint64(len(rejects))
	}
	for len(records) > 0 {
		round := nextRound(records)
		if err := im.storeRound(ctx, round); err != nil {
			return err
		}
		records = records[len(round):]
	}
	for _, r := range rejects {
		in := convert(r.Record, im.cfg.Elastic)
		im.state.Partitions[in.partition].Last.note(in.offset, &in.Record)
	}
	for _, f := range list {
		im.state.advance(f.partition, f.to)
	}
	if im.state.Bytes >= uint64(im.state.Marks)*im.cfg.MarkBytes {
		if err := im.store.addMark(ctx, im.state); err != nil {
			return err
		}
	}
	return im.store.save(ctx, im.state)
}

// admit converts the fetched records that are not stored yet, and separates those that exceed a limit.
func (im *Import) admit(list []fetched) (records []incoming, rejects []reject, err error) {
	for _, f := range list {
		for _, r := range f.records {
			in := convert(r, im.cfg.Elastic)
			err := checkLimits(&in.Record, im.maxValueBytes, im.cfg.Elastic)
			if in.Key == nil && im.compacted() {
				err = errNoKey
			}
			switch {
			case im.state.has(in.origin):
			case err == nil:
				records = append(records, in)
			case im.cfg.Rejects != nil:
				rejects = append(rejects, reject{r, err})
			default:
				return nil, nil, unstorable(im.cfg.Topic, r, err)
			}
		}
	}
	return records, rejects, nil
}

var errNoKey = errors.New("it has no key, which a compacted topic requires")

func (im *Import) compacted() bool { return im.topic.Settings["compact"] == "true" }

// unstored returns the records of a round that still need writing.
func (im *Import) unstored(round []incoming) []incoming {
	if im.compacted() {
		im.state.noteCompacted(round)
	}
	return im.state.missing(round)
}

func unstorable(topic string, r *kgo.Record, reason error) error {
	code := status.RecordTooLarge
	if errors.Is(reason, errNoKey) {
		code = status.InvalidArgument
	}
	return status.New(code, "cannot store the record at offset %d of partition %d of %q: %w; "+
		"--rejects FILE saves such records and continues", r.Offset, r.Partition, topic, reason)
}

// storeRound writes records until it has read all of them back. A second write is needed only if a batch of an earlier run has
// arrived in the meantime.
func (im *Import) storeRound(ctx context.Context, round []incoming) error {
	for round = im.unstored(round); len(round) > 0; round = im.unstored(round) {
		before := im.state.copied()
		if err := im.store.confirm(ctx); err != nil {
			return err
		}
		if err := im.verify(ctx, sizeOfAll(round)); err != nil {
			return err
		}
		if err := im.checkSoleWriter(); err != nil {
			return err
		}
		if err := im.writer.write(ctx, round, im.state); err != nil {
			return err
		}
		if err := im.readBack(ctx); err != nil {
			return err
		}
		if err := im.checkLoss(ctx); err != nil {
			return err
		}
		if im.state.copied() == before {
			if err := im.resolveTaken(ctx, round); err != nil {
				return err
			}
		}
	}
	return im.checkSoleWriter()
}

func (im *Import) checkSoleWriter() error {
	if im.state.Foreign == 0 || im.cfg.AllowOtherWriters {
		return nil
	}
	return status.New(status.ConditionFailed, "another writer has appended to the topic before the import was complete, or its "+
		"retention has deleted unverified records (%d); --allow-other-writers appends the rest after them", im.state.Foreign)
}
