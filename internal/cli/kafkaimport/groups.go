package kafkaimport

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// GroupStatus is the outcome of importing a group's position in one topic. Its JSON keys are stable.
type GroupStatus struct {
	Group string `json:"group"`
	Into  string `json:"into"`
	// Kind is kafka or native.
	Kind string `json:"kind"`
	// Unchanged is set if the group was already imported with the same offsets. It is then left where it is, unless it has been deleted.
	Unchanged bool `json:"unchanged"`
	// Lag counts the imported records after the new position. The group had already processed Repeats of them.
	Lag     uint64 `json:"lag"`
	Repeats uint64 `json:"repeats"`
}

// Groups is a kind of group that positions can be imported into.
type Groups interface {
	kind() string
	// has reports whether a group has a position in a topic.
	has(ctx context.Context, im *Import, group string) (bool, error)
	// locate returns the position for a group that has the given offsets at the source.
	locate(ctx context.Context, im *Import, group string, committed commits) (position, error)
	// move sets a group's position in a topic.
	move(ctx context.Context, im *Import, group string, to position) error
}

// position is where a group continues in the destination.
type position struct {
	// The group receives the records after cursor, except for those that skipped has consumed.
	cursor  cursors.Cursor
	skipped commits
	// offsets holds the Kafka offsets in the destination, for a Kafka group.
	offsets commits
}

// ImportGroup moves the group of the same name to just before the first record of each range that g has not processed. It
// therefore misses nothing. found is false if g has no offsets in the topic.
func (im *Import) ImportGroup(ctx context.Context, g Group, into Groups) (s GroupStatus, found bool, err error) {
	committed := g.byTopic[im.cfg.Topic]
	if committed == nil {
		return s, false, nil
	}
	s = GroupStatus{Group: g.Name, Into: im.cfg.Into, Kind: into.kind()}
	if err := im.importGroup(ctx, &s, committed, into); err != nil {
		return s, true, im.explain(fmt.Errorf("group %q: %w", g.Name, err))
	}
	return s, true, nil
}

func (im *Import) importGroup(ctx context.Context, s *GroupStatus, committed commits, into Groups) error {
	sum := xxh3.HashString128(fmt.Sprint(committed)).Bytes() // maps print in key order
	name, digest := s.Kind+"/"+s.Group, hex.EncodeToString(sum[:])
	if im.state.Groups[name] == digest {
		var err error
		if s.Unchanged, err = into.has(ctx, im, s.Group); err != nil || s.Unchanged {
			return err
		}
	}
	if err := committed.checkCopied(im.state, im.source.bounds); err != nil {
		return err
	}
	to, err := into.locate(ctx, im, s.Group, committed)
	if err == nil {
		err = im.countAfter(ctx, to, committed, s)
	}
	if err == nil {
		err = im.verify(ctx, 0) // the search and the count pass over gaps
	}
	if err == nil {
		err = into.move(ctx, im, s.Group, to)
	}
	if err != nil {
		return err
	}
	if s.Repeats > 0 {
		im.cfg.Warn("group %s will receive %d records of %s again, because %s", s.Group, s.Repeats, s.Into, im.causeOfRepeats())
	}
	if im.state.Groups == nil {
		im.state.Groups = map[string]string{}
	}
	im.state.Groups[name] = digest
	return im.store.save(ctx, im.state)
}

func (im *Import) causeOfRepeats() string {
	if im.state.Foreign > 0 {
		return "they follow a record of another writer"
	}
	const remedy = "; to avoid that, let it catch up at the source and import it again"
	if !im.cfg.Elastic {
		return "a native group reads an added partition only after the earlier records of the one that was split for it" + remedy
	}
	return "an elastic topic has no exact position for a group that lags" + remedy
}

// translate returns the cursor for a group's commits.
func (im *Import) translate(ctx context.Context, group string, committed commits) (cursors.Cursor, error) {
	mark, err := im.store.lastPassed(ctx, im.state, committed)
	if err != nil {
		return cursors.Cursor{}, err
	}
	start, err := cursors.Decode(mark.Cursor)
	if err != nil {
		return start, err
	}
	latest, err := cursors.Decode(im.state.Cursor) // it has the ranges of any splits since the mark
	at := start
	for i := 0; err == nil && i < len(latest.Entries); i++ {
		im.cfg.GroupProgress(fmt.Sprintf("group %s of %s: searching range %d of %d", group, im.cfg.Into, i+1, len(latest.Entries)))
		var share cursors.Cursor
		if share, err = im.skipConsumed(ctx, start.Share([]keyspace.KeyRange{latest.Entries[i].KeyRange}), committed); err == nil {
			at = at.With(share)
		}
	}
	return at, err
}

// skipConsumed advances a cursor up to the first record that the group has not processed.
func (im *Import) skipConsumed(ctx context.Context, from cursors.Cursor, committed commits) (cursors.Cursor, error) {
	for at, limit := from.Encode(), client.MaxFetchRecords; ; {
		page, err := im.cfg.Client.Fetch(ctx, im.cfg.Into, client.FromCursor(at), client.FetchMaxRecords(limit))
		if err != nil {
			return from, err
		}
		switch first := slices.IndexFunc(page.Records, func(r record.Record) bool { return !committed.consumed(&r) }); {
		case first > 0:
			limit = first // the next page ends just before it
		case first == 0 && page.Gap != nil:
			return im.skipGap(ctx, at)
		case first == 0:
			return cursors.Decode(at)
		case page.AtEnd:
			return cursors.Decode(page.Cursor)
		default:
			at = page.Cursor
		}
	}
}

// skipGap advances a cursor over the removed records that follow it. A Kafka consumer that starts among them would be reset, by
// default to the end of its partition.
func (im *Import) skipGap(ctx context.Context, at string) (cursors.Cursor, error) {
	reader, err := im.cfg.Client.Read(ctx, im.cfg.Into, client.FromCursor(at))
	if err != nil {
		return cursors.Cursor{}, err
	}
	for _, err := range reader.All() {
		if err == nil {
			break
		}
		if _, gap := errors.AsType[*client.GapError](err); !gap {
			return cursors.Cursor{}, err
		}
		at = reader.Cursor()
	}
	return cursors.Decode(at)
}

// countAfter counts the imported records after a position.
func (im *Import) countAfter(ctx context.Context, from position, committed commits, s *GroupStatus) error {
	activity := fmt.Sprintf("group %s of %s: counting its lag", s.Group, s.Into)
	return im.scan(ctx, client.FromCursor(from.cursor.Encode()), activity, func(r *record.Record) {
		if from.skipped.consumed(r) {
			return
		}
		if _, imported := originOf(r); imported {
			s.Lag++
		}
		if committed.consumed(r) {
			s.Repeats++
		}
	})
}

// NativeGroups imports into Quire's own consumer groups. A partition without a committed offset is read from its start.
type NativeGroups struct{}

func (NativeGroups) kind() string { return "native" }

func (NativeGroups) has(ctx context.Context, im *Import, name string) (bool, error) {
	_, err := im.cfg.Client.Group(im.cfg.Into, name).Describe(ctx)
	if status.CodeOf(err) == status.ReaderNotFound {
		return false, nil
	}
	return err == nil, err
}

func (NativeGroups) locate(ctx context.Context, im *Import, name string, committed commits) (to position, err error) {
	to.cursor, err = im.translate(ctx, name, committed)
	return to, err
}

func (NativeGroups) move(ctx context.Context, im *Import, name string, to position) error {
	group := im.cfg.Client.Group(im.cfg.Into, name)
	described, err := group.Describe(ctx)
	if err != nil && status.CodeOf(err) != status.ReaderNotFound {
		return err
	}
	if len(described.Members) > 0 {
		return fmt.Errorf("in Quire, %w", errActive(len(described.Members)))
	}
	_, err = group.Reset(ctx, client.FromCursor(to.cursor.Encode()))
	return err
}

// KafkaGroups imports into the groups of Quire's Kafka port. The topics must have partitions.
type KafkaGroups struct{ *cluster }

// OpenKafkaGroups returns a KafkaGroups, which connects on first use. The source must already have described a topic, so that
// its brokers are known: Quire's credentials must not be sent to one of them by mistake.
func OpenKafkaGroups(e Endpoint, source *Source) (KafkaGroups, error) {
	for _, address := range e.Addresses {
		if source.brokers[address] {
			return KafkaGroups{}, status.New(status.UsageError, "--to must be Quire's Kafka port, but %s is a broker of the source", address)
		}
	}
	c, err := connect("Quire's Kafka port", e)
	return KafkaGroups{c}, err
}

func (KafkaGroups) kind() string { return "kafka" }

func (k KafkaGroups) has(ctx context.Context, im *Import, name string) (bool, error) {
	g := Group{name, map[string]commits{}}
	err := k.retry(ctx, "read its offsets", func(ctx context.Context) error {
		if err := k.checkServes(ctx, im.topic); err != nil {
			return err
		}
		return k.readCommits(ctx, g)
	})
	return g.byTopic[im.cfg.Into] != nil, err
}

func (k KafkaGroups) locate(ctx context.Context, im *Import, group string, committed commits) (to position, err error) {
	if im.state.keepsOffsets() {
		return k.locateKept(ctx, im, committed.inCopy(im.state))
	}
	if to.cursor, err = im.translate(ctx, group, committed); err != nil {
		return to, err
	}
	if ranges := len(to.cursor.Entries); ranges != len(im.state.Partitions) {
		return to, status.New(status.Internal, "the cursor has %d ranges for %d partitions", ranges, len(im.state.Partitions))
	}
	to.offsets = commits{}
	for partition := range committed {
		to.offsets[partition] = int64(to.cursor.Entries[partition].Place.Users())
	}
	return to, nil
}

// locateKept is locate for a copy that keeps offsets. It raises those before the start of their partition, at which a consumer would be
// reset, by default to the end.
func (k KafkaGroups) locateKept(ctx context.Context, im *Import, offsets commits) (position, error) {
	to := position{skipped: offsets, offsets: commits{}}
	mark, err := im.store.lastPassed(ctx, im.state, offsets)
	if err == nil {
		to.cursor, err = cursors.Decode(mark.Cursor)
	}
	if err != nil {
		return to, err
	}
	return to, k.retry(ctx, "read the first offsets", func(ctx context.Context) error {
		if err := k.checkServes(ctx, im.topic); err != nil {
			return err
		}
		starts, err := k.listOffsets(ctx, im.cfg.Into, len(im.state.Partitions), earliest, readUncommitted)
		for partition, offset := range offsets {
			to.offsets[partition] = max(offset, starts[partition])
		}
		return err
	})
}

func (k KafkaGroups) move(ctx context.Context, im *Import, group string, to position) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{{Topic: im.cfg.Into}}
	for _, partition := range slices.Sorted(maps.Keys(to.offsets)) {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = partition, to.offsets[partition]
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return k.retry(ctx, "commit its offsets", func(ctx context.Context) error {
		if err := k.checkServes(ctx, im.topic); err != nil {
			return err
		}
		if err := k.checkIdle(ctx, group); err != nil {
			return err
		}
		resp, err := req.RequestWith(ctx, k.client)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// checkServes returns an error unless the port has the destination. A commit at any other cluster, and above all at the source
// under another name, would move that cluster's group.
func (k KafkaGroups) checkServes(ctx context.Context, topic client.Topic) error {
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic.Name}}}).RequestWith(ctx, k.client)
	isCopy := func(t kmsg.MetadataResponseTopic) bool { return hex.EncodeToString(t.TopicID[:]) == topic.ID }
	if err == nil && !slices.ContainsFunc(resp.Topics, isCopy) {
		return status.New(status.UsageError, "--to leads to another cluster than the one that has the copy")
	}
	return err
}
