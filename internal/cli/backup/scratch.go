package backup

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"net"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/kafkatxns"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/rewrite"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// scratchBroker is a temporary broker with one topic of a backup. It interprets what cannot be copied record by record.
type scratchBroker struct {
	*client.Client
	broker *embedded.Broker
	fs     vfs.FS
	dir    string
}

// unpack starts a broker with t and the given internal topics. It removes no records of t, and has no unfinished Kafka transaction.
func (r *topicRestore) unpack(ctx context.Context, t *catalog.Topic, stores []string) (_ *scratchBroker, err error) {
	alone, settings := *t, nonDefaultSettings(t.Settings)
	if t.Settings.Compact {
		maps.DeleteFunc(settings, func(name, _ string) bool { return slices.Contains(compactionSettings, name) })
		if alone.Settings, err = catalog.ParseSettings(settings); err != nil {
			return nil, err
		}
	}
	alone.Settings.RetentionAge, alone.Settings.RetentionBytes = 0, 0
	s := &scratchBroker{fs: r.to.ScratchFS, dir: "/quire-restore-" + ident.NewIncarnation().String()}
	if s.fs == nil {
		s.fs = vfs.Default
		if s.dir, err = os.MkdirTemp(r.to.Scratch, "quire-restore-"); err != nil {
			return nil, archive.WrapOSError("unpack the topic", err)
		}
	}
	data := s.fs.PathJoin(s.dir, "data")
	_, err = r.Restore(ctx, archive.Target{FS: s.fs, Path: data, Backup: r.to.Backup, Only: func(other *catalog.Topic) *catalog.Topic {
		switch {
		case other.ID == t.ID:
			return &alone
		case isStore(other, stores), t.Partitioned() && other.Name == statestore.CatalogName(kafkatxns.Topic):
			return other
		}
		return nil
	}})
	if err == nil {
		// After a replacement, the broker would forget aborts that the backup's segments still need.
		s.broker, err = embedded.Open(node.Config{Dir: data, FS: r.to.ScratchFS, Rewrite: rewrite.Limits{Disabled: t.KafkaTxns}})
	}
	if err == nil {
		err = s.endKafkaTxns(ctx)
	}
	if err == nil {
		s.Client, err = client.Dial(ctx, embedded.Addr, client.WithDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return s.broker.Dial(ctx)
		}))
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func isStore(t *catalog.Topic, stores []string) bool {
	return t.Name.IsInternal() && slices.ContainsFunc(stores, func(name string) bool { return statestore.CatalogName(name) == t.Name })
}

// close stops the broker and deletes its data. s may be nil.
func (s *scratchBroker) close() {
	if s == nil {
		return
	}
	if s.Client != nil {
		_ = s.Close()
	}
	if s.broker != nil {
		_ = s.broker.Close()
	}
	_ = s.fs.RemoveAll(s.dir)
}

// jobStates lists the states in the order in which time moves a job through them, so that a listing does not miss one that falls due.
var jobStates = []quirev1.JobListState{
	quirev1.JobListState_JOB_LIST_STATE_LEASED, quirev1.JobListState_JOB_LIST_STATE_RETRYING, quirev1.JobListState_JOB_LIST_STATE_DELAYED,
	quirev1.JobListState_JOB_LIST_STATE_BLOCKED, quirev1.JobListState_JOB_LIST_STATE_READY,
}

// jobVisitor receives a job with its whole record, and the record's location in the backup.
type jobVisitor func(keyindex.Place, *quirev1.RestoredJob) error

func (visit jobVisitor) call(j *quirev1.RestoredJob) error {
	p, err := queue.PlaceOfID(j.Record.Id)
	if err != nil {
		return err
	}
	return visit(p, j)
}

// eachJob lists the unfinished jobs of all shards of a queue. It may miss or repeat one that the queue moves meanwhile.
func (s *scratchBroker) eachJob(ctx context.Context, topic, name string, visit jobVisitor) error {
	for _, state := range jobStates {
		for after, more := "", true; more; more = after != "" {
			req := &quirev1.PeekQueueRequest{Topic: topic, Queue: name, State: state, After: after, Limit: client.MaxClaim}
			res, err := s.broker.Node().Coordinator.Handle(ctx, wire.TypePeekQueueRequest, req)
			if err != nil {
				return err
			}
			page := res.(*quirev1.PeekQueueResponse)
			for _, p := range page.Records {
				if p.Unreadable != "" {
					return status.New(status.DataCorrupt, "cannot read a job in the backup: %s", p.Unreadable)
				}
				j := &quirev1.RestoredJob{Record: p.Record, DueUs: p.UntilUs, Scheduled: state == quirev1.JobListState_JOB_LIST_STATE_DELAYED}
				if state == quirev1.JobListState_JOB_LIST_STATE_LEASED {
					j.DueUs = 0
				}
				if err := visit.call(j); err != nil {
					return err
				}
			}
			after = page.Next
		}
	}
	return nil
}

// eachLetter lists the dead letters of a queue.
func (s *scratchBroker) eachLetter(ctx context.Context, topic, name string, visit jobVisitor) error {
	for after, more := "", true; more; more = after != "" {
		req := &quirev1.ListDeadLettersRequest{Topic: topic, Queue: name, After: after, Limit: client.MaxClaim}
		res, err := s.broker.Node().Coordinator.Handle(ctx, wire.TypeListDeadLettersRequest, req)
		if err != nil {
			return err
		}
		page := res.(*quirev1.ListDeadLettersResponse)
		for _, l := range page.Letters {
			if err := visit.call(&quirev1.RestoredJob{Record: l.Record, DiedUs: max(l.DiedUs, 1), Reason: l.Reason}); err != nil {
				return err
			}
		}
		after = page.Next
	}
	return nil
}

// topicsWithReaders returns the topics that may have groups or queues in the backup, so that the others need not be unpacked. The key of a
// group or queue has the ID of its topic, and the state of a Kafka group those of its topics.
func (r *topicRestore) topicsWithReaders(ctx context.Context, state *catalog.State, topics []*catalog.Topic) (map[ident.TopicID]bool, error) {
	found := map[ident.TopicID]bool{}
	partitioned := slices.DeleteFunc(slices.Clone(topics), func(t *catalog.Topic) bool { return !t.Partitioned() })
	for store := range state.After(catalog.Name{}) {
		if !isStore(store, statestore.StateTopics()) {
			continue
		}
		asLog := *store // includes the copies that compaction has made
		asLog.Type, asLog.Settings.KeyIndex = catalog.Log, false
		for b, err := range r.Records(ctx, r.about, &asLog) {
			if err != nil {
				return nil, err
			}
			for b.Next() {
				v := b.Record()
				if len(v.Key) > len(ident.TopicID{}) && (v.Key[0] == statestore.GroupKind || v.Key[0] == statestore.QueueKind) {
					found[ident.TopicID(v.Key[1:])] = true
					continue
				}
				for _, t := range partitioned {
					found[t.ID] = found[t.ID] || bytes.Contains(v.Value, t.ID[:])
				}
			}
			if err := cmp.Or(b.Err(), ctx.Err()); err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}
