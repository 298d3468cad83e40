package backup

import (
	"cmp"
	"context"
	"fmt"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/queue"
)

// readerRestore restores the queues and groups of one topic. A scratch broker interprets their stored states. They are created paused
// before the first record is copied, and resumed once they have their positions.
//
// No failure here fails the restore of the records. It is added to Copy.Warnings, and leaves its reader paused.
type readerRestore struct {
	topic *catalog.Topic
	from  *scratchBroker
	to    *client.Client
	// result has the topic's old and new name.
	result *Copy
	groups []*groupRestore
	queues []*queueRestore
}

// pausedReader is the part that the restores of a group and a queue share.
type pausedReader struct {
	kind, name string
	handle     interface {
		Pause(context.Context) error
		Resume(context.Context) error
	}
	// held is set once the restore has paused the reader.
	held, staysPaused bool
	err               error
	rewinder          rewinder
}

func (p *pausedReader) hold(ctx context.Context) error {
	err := p.handle.Pause(ctx)
	p.held = err == nil
	return err
}

type groupRestore struct {
	pausedReader
	original cursors.Cursor
	lag      uint64
}

func (x *readerRestore) warn(format string, args ...any) {
	x.result.Warnings = append(x.result.Warnings, fmt.Sprintf(format, args...))
}

// holdReaders creates the groups and queues of t. The caller must close the result's scratch broker.
func (r *topicRestore) holdReaders(ctx context.Context, t *catalog.Topic, c *Copy) *readerRestore {
	x := &readerRestore{topic: t, to: r.to.Client, result: c}
	withReaders, err := r.withReaders()
	if withReaders[t.ID] {
		if x.from, err = r.unpack(ctx, t, statestore.AllStores()); err == nil {
			err = x.hold(ctx)
		}
	}
	if err != nil {
		x.warn("its queues and groups cannot be read from the backup, so they start at the first record and repeat finished work: %v", err)
	}
	return x
}

func (x *readerRestore) hold(ctx context.Context) error {
	for name, err := range x.from.Admin().Groups(ctx, x.result.Topic) { // first, because a reset creates no group with a queue's name
		if err != nil {
			return err
		}
		g := &groupRestore{pausedReader: pausedReader{kind: "group", name: name, handle: x.to.Group(x.result.As, name)}}
		g.err, x.groups = x.holdGroup(ctx, g), append(x.groups, g)
	}
	for name, err := range x.from.Admin().Queues(ctx, x.result.Topic) {
		if err != nil {
			return err
		}
		q := &queueRestore{x: x, pausedReader: pausedReader{kind: "queue", name: name, handle: x.to.Queue(x.result.As, name)}}
		q.err, x.queues = q.create(ctx), append(x.queues, q)
	}
	return nil
}

func (x *readerRestore) holdGroup(ctx context.Context, g *groupRestore) error {
	to := x.to.Group(x.result.As, g.name)
	if _, err := to.Reset(ctx, client.FromStart()); err != nil {
		return err
	}
	if err := g.hold(ctx); err != nil {
		return err
	}
	if _, err := to.Reset(ctx, client.FromStart()); err != nil { // unlike the pause, this fences the members at once
		return err
	}
	d, err := x.from.Group(x.result.Topic, g.name).Describe(ctx)
	if err == nil {
		g.staysPaused, g.lag = d.Paused, d.Lag.Records
		g.original, err = cursors.Decode(d.Cursor)
	}
	return err
}

// position gives the readers their positions. All records must have been copied, and none removed.
func (x *readerRestore) position(ctx context.Context) {
	if x.from != nil && x.topic.Partitioned() {
		x.restoreKafkaGroups(ctx)
	}
	if len(x.groups)+len(x.queues) == 0 {
		return
	}
	err := x.translate(ctx)
	for _, g := range x.groups {
		if g.err = cmp.Or(g.err, err); g.err == nil {
			g.err = x.positionGroup(ctx, g)
		}
	}
	for _, q := range x.queues {
		if q.err = cmp.Or(q.err, err); q.err == nil {
			q.err = q.position(ctx)
		}
	}
}

// translate shows each reader the restored records with their originals. A cache or counter has only new records.
func (x *readerRestore) translate(ctx context.Context) error {
	reader, err := x.to.Read(ctx, x.result.As, client.FromEnd())
	if err != nil {
		return err
	}
	end, err := cursors.Decode(reader.Cursor())
	if err != nil {
		return err
	}
	for _, g := range x.groups {
		g.rewinder = rewinder{at: end, parts: g.original.Entries}
	}
	if len(x.queues) > 0 {
		if err := x.from.broker.Node().Coordinator.AwaitTransactions(ctx, x.topic.ID); err != nil {
			x.warn("its queues may lack the jobs of transactions that were unfinished in the backup: %v", err)
		}
	}
	room := maxListedJobs
	for _, q := range x.queues {
		if q.rewinder.at = end; q.err == nil {
			q.err = q.list(ctx, room)
			room -= len(q.jobs) + len(q.letters)
		}
	}
	if x.topic.Type != catalog.Log {
		return nil
	}
	originals := readLog(ctx, x.from.Client, x.result.Topic, func(e cursors.Entry) keyspace.KeyRange {
		if keyRange, ok := x.topic.KeyRangeOf(e.Place.Range); ok { // it is wider than the entry if retention has removed a parent
			return keyRange
		}
		return e.KeyRange
	})
	restored := readLog(ctx, x.to, x.result.As, func(e cursors.Entry) keyspace.KeyRange { return e.KeyRange })
	return pairLogs(originals, restored, func(original *queue.LogRecord, r *logRecord) {
		for _, g := range x.groups {
			if g.err == nil {
				g.rewinder.see(r, original != nil && original.IsBefore(&g.original))
			}
		}
		for _, q := range x.queues {
			if q.err == nil {
				q.see(original, r)
			}
		}
	})
}

func (x *readerRestore) positionGroup(ctx context.Context, g *groupRestore) error {
	if x.topic.Type != catalog.Log && g.lag > 0 {
		x.warn("group %q had unread changes, and a restored %s has no history, so it reads every key again", g.name, x.topic.Type)
		return nil
	}
	_, err := x.to.Group(x.result.As, g.name).Reset(ctx, client.FromCursor(g.rewinder.at.Encode()))
	if err == nil && g.rewinder.repeated > 0 {
		x.warn("group %q reads %d records again, because they now follow records that it has not read", g.name, g.rewinder.repeated)
	}
	return err
}

// release resumes the readers that were running in the backup, and reports on all.
func (x *readerRestore) release(ctx context.Context) {
	for _, g := range x.groups {
		x.releaseReader(ctx, &g.pausedReader)
	}
	for _, q := range x.queues {
		x.releaseReader(ctx, &q.pausedReader)
	}
}

func (x *readerRestore) releaseReader(ctx context.Context, p *pausedReader) {
	switch {
	case p.err != nil && p.held:
		x.warn("%s %q is not restored, and is left paused because it may repeat or lack work: %v. Delete the topic and restore it again, "+
			"or run `quire %[1]s reset` and `quire %[1]s resume`", p.kind, p.name, p.err)
		return
	case p.err != nil:
		x.warn("%s %q is not restored, so it starts at the first record and repeats finished work: %v", p.kind, p.name, p.err)
		return
	case !p.staysPaused:
		if err := p.handle.Resume(ctx); err != nil {
			p.staysPaused = true
			x.warn("%s %q may still be paused: %v. Run `quire %[1]s resume`", p.kind, p.name, err)
		}
	}
	x.result.Readers = append(x.result.Readers, RestoredReader{p.kind, p.name, p.staysPaused})
}
