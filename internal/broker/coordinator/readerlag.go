package coordinator

import (
	"context"
	"encoding/base64"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// lagConcurrency limits how many groups and queues of one page are measured at a time.
	lagConcurrency = 16
	// lagTimeout limits the measuring of one page, so that an unavailable topic does not hide the others.
	lagTimeout = 4 * time.Second
)

// listedReader is a group or queue in a lag listing, together with the key of its stored state.
type listedReader struct {
	*quirev1.ReaderLag
	key []byte
	// measure, if not nil, fills in the figures from a state that has been read already.
	measure func(context.Context) error
}

// ListReaderLag returns a page of groups and queues with their lag. It includes only the topics for which the
// visible callback returns true.
//
// It scans the keys of the stored states, so its cost does not depend on the number of topics, and it loads no
// group or queue into memory. The page cursor names the last entry, and so reveals nothing about other topics.
func (c *Coordinator) ListReaderLag(
	ctx context.Context, m *quirev1.ListReaderLagRequest, visible func(topic string) bool,
) (*quirev1.ListReaderLagResponse, error) {
	prefixes, err := c.listPrefixes(m)
	if err != nil {
		return nil, err
	}
	after, err := base64.RawURLEncoding.DecodeString(m.After)
	if err != nil || len(after) > 0 && !directory.IsKey(after) && !isKafkaEntryKey(after) {
		return nil, coord.PageTokenError(m.After)
	}
	out := &quirev1.ListReaderLagResponse{}
	if !c.b.HasStateStore(statestore.Readers) {
		return out, nil
	}
	store, err := c.dir.Main(ctx)
	if err != nil {
		return nil, err
	}
	limit := coord.PageLimit(m.Limit)
	search := strings.ToLower(m.Search)
	match := func(topic, name string) bool {
		return visible(topic) && (strings.Contains(strings.ToLower(name), search) || strings.Contains(strings.ToLower(topic), search))
	}
	var found []listedReader
	if !isKafkaEntryKey(after) {
		found, err = c.findReaders(ctx, store, prefixes, after, limit+1, match)
	}
	if err == nil && m.KafkaGroups && len(found) <= limit {
		var kafka []listedReader
		kafka, err = c.findKafkaReaders(ctx, store, m.Topic, after, limit+1-len(found), visible, match)
		found = append(found, kafka...)
	}
	if err != nil {
		return nil, err
	}
	if len(found) > limit {
		found, out.Next = found[:limit], base64.RawURLEncoding.EncodeToString(found[limit-1].key)
	}
	if !m.NamesOnly {
		out.Readers = c.measureReaders(ctx, found)
		return out, nil
	}
	for _, r := range found {
		out.Readers = append(out.Readers, r.ReaderLag)
	}
	return out, nil
}

// listPrefixes returns the prefixes of the state keys that m selects, in key order.
func (c *Coordinator) listPrefixes(m *quirev1.ListReaderLagRequest) (prefixes [][]byte, err error) {
	var topic []byte
	if m.Topic != "" {
		id, err := c.b.TopicID(m.Topic)
		if err != nil {
			return nil, err
		}
		topic = id[:]
	}
	if !m.OmitGroups {
		prefixes = append(prefixes, append([]byte{byte(directory.Group)}, topic...))
	}
	if !m.OmitQueues {
		prefixes = append(prefixes, append([]byte{byte(directory.Queue)}, topic...))
	}
	return prefixes, nil
}

// findReaders lists groups and queues in the order of their state keys, starting after the given key and
// stopping at the limit. It skips those that do not match.
func (c *Coordinator) findReaders(
	ctx context.Context, store *statestore.Store, prefixes [][]byte, after []byte, limit int, match func(topic, name string) bool,
) (found []listedReader, err error) {
	for _, prefix := range prefixes {
		var from []byte
		if len(after) > 0 && after[0] > prefix[0] {
			continue
		} else if len(after) > 0 && after[0] == prefix[0] {
			from = after
		}
		for more := true; more; more = from != nil {
			var keys [][]byte
			if keys, from, err = store.ScanKeys(ctx, prefix, from); err != nil {
				return nil, err
			}
			for _, key := range keys {
				topic, ok := c.b.TopicName(ident.TopicID(key[1:]))
				name := string(key[directory.PrefixSize:])
				if !ok || !match(topic, name) {
					continue
				}
				r := &quirev1.ReaderLag{Topic: topic, Name: name, IsQueue: directory.Kind(key[0]) == directory.Queue}
				if found = append(found, listedReader{ReaderLag: r, key: key}); len(found) == limit {
					return found, nil
				}
			}
		}
	}
	return found, nil
}

// measureReaders fills in the lag and other statistics of each listed group or queue, or the error that
// prevented measuring it. It omits those that were deleted meanwhile.
func (c *Coordinator) measureReaders(ctx context.Context, found []listedReader) (list []*quirev1.ReaderLag) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	deleted := make([]bool, len(found))
	var measuring errgroup.Group
	measuring.SetLimit(lagConcurrency)
	for i, r := range found {
		measuring.Go(func() error {
			var err error
			if r.measure != nil {
				err = r.measure(ctx)
			} else {
				deleted[i], err = c.measureStored(ctx, r)
			}
			if err != nil {
				r.Lag, r.Error = nil, coord.MessageOf(err)
			}
			return nil
		})
	}
	_ = measuring.Wait() // errors are reported per entry
	for i, r := range found {
		if !deleted[i] {
			list = append(list, r.ReaderLag)
		}
	}
	return list
}

// measureStored reads the state of a group or queue and measures it, unless it has been deleted.
func (c *Coordinator) measureStored(ctx context.Context, r listedReader) (deleted bool, err error) {
	l, err := c.dir.LookUp(ctx, r.key)
	if err != nil || l.State() == nil {
		return err == nil, err
	}
	return false, c.measureReader(ctx, r, l.State())
}

// measureReader computes the lag and other statistics of one group or queue from its stored state.
func (c *Coordinator) measureReader(ctx context.Context, r listedReader, state []byte) error {
	stored, err := c.services[directory.Kind(r.key[0])].Position(ctx, r.key, state)
	if err != nil {
		return err
	}
	r.Paused, r.Members, r.Dead = stored.Paused, uint32(stored.Members), stored.Dead
	_, behind, err := c.b.Behind(ctx, ident.TopicID(r.key[1:]), []cursors.Cursor{stored.At})
	if err != nil {
		return err
	}
	lag, err := c.backlog.Lag(ctx, r.Topic, &stored, behind[0])
	r.Missed = stored.Missed
	_, r.Retention = c.backlog.RetentionUse(r.Topic, stored.OldestInLog)
	r.Lag = &quirev1.Lag{Records: lag.Records, OldestUs: int64(lag.Oldest), Estimated: lag.Estimated}
	if r.IsQueue && err == nil {
		t := c.queues.CountJobs(ctx, r.key, r.Topic, &stored, lag)
		r.Counts, r.Lag.Records, r.Lag.OldestUs = queues.CountsMessage(t.Counts), t.Depth, int64(t.Since)
	}
	return err
}
