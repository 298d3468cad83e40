package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
)

// recordAt reads the value of v.Key from the committed record at p.
func recordAt(ctx context.Context, t *topics.Topic, p keyindex.Place, v *KeyValue) error {
	list, err := t.Log().Segments().CommittedAt(ctx, p)
	if err != nil {
		return err
	}
	defer list.Release()
	return v.read(list, p)
}

// read fills in v from the record at p, which must be in the first batch of list.
func (v *KeyValue) read(list storage.Batches, p keyindex.Place) error {
	var r batch.Reader
	if err := logreader.ReadAt(&r, list, p); err != nil {
		return err
	}
	return v.decodeNext(&r)
}

// decodeNext fills in v from the next record of r. It clears v.Found if that record is not a value of v.Key.
func (v *KeyValue) decodeNext(r *batch.Reader) error {
	if !r.Next() || !bytes.Equal(r.Record().Key, v.Key) {
		v.Found = false // the requested version belongs to another key
		return r.Err()
	}
	rec := r.Record()
	if rec.Kind != batch.Value {
		v.Found = false
		return nil
	}
	v.Value, v.Expiry, v.Written = bytes.Clone(rec.Value), rec.Expiry, rec.AppendTime
	v.Version = keyindex.VersionOf(r.Header(), rec).String()
	return nil
}

// recordsAt reads the values of the listed keys. It visits them in log order, so that each batch is read only
// once.
func (k *Store) recordsAt(ctx context.Context, t *topics.Topic, items []keyindex.ScanItem) ([]KeyValue, error) {
	values := make([]KeyValue, len(items))
	order := make([]int, len(items))
	for i := range items {
		values[i], order[i] = KeyValue{Key: items[i].Key, Found: true}, i
	}
	slices.SortFunc(order, func(a, b int) int {
		x, y := &items[a].Place, &items[b].Place
		return cmp.Or(cmp.Compare(x.Range, y.Range), cmp.Compare(x.Offset, y.Offset))
	})
	var r batch.Reader
	var list storage.Batches
	defer func() { list.Release() }()
	var in ident.RangeID // the range of the batch in r
	for _, i := range order {
		p := items[i].Place
		if p.Range == in && p.Offset < r.Header().End() {
			values[i].Found = r.SkipTo(p.Offset)
		} else {
			list.Release()
			var err error
			if list, err = t.Log().Segments().CommittedAt(ctx, p); err == nil {
				err = logreader.ReadAt(&r, list, p)
			}
			if err != nil {
				return nil, err
			}
		}
		err := r.Err()
		if values[i].Found {
			err = values[i].decodeNext(&r)
		}
		if err != nil {
			return nil, err
		}
		if in = p.Range; !values[i].Found {
			in = 0 // the record was erased, and the index is not rebuilt yet
		}
	}
	return values, nil
}

// sumsOf converts index entries to counter values. The index holds the sums, so the log is not read.
func sumsOf(items []keyindex.ScanItem) (sums []KeyValue) {
	for i := range items {
		e := &items[i].Entry
		sums = append(sums, KeyValue{Key: items[i].Key, Found: true, Sum: e.Number, Version: e.Version.String(), Expiry: e.Expiry})
	}
	return sums
}

// keysOf converts index entries to results without values.
func keysOf(items []keyindex.ScanItem) (keys []KeyValue) {
	for i := range items {
		e := &items[i].Entry
		keys = append(keys, KeyValue{Key: items[i].Key, Found: true, Version: e.Version.String(), Expiry: e.Expiry, Size: e.Size})
	}
	return keys
}

// KeyScan is a request to list the keys of a cache, a counter, or a log with a key index. For a log, the value
// of a key is its newest record.
type KeyScan struct {
	Topic  string
	Prefix []byte
	// After is the position at which to resume: KeyPage.Next of the previous page, or nil for the first page.
	After []byte
	// Limit is the maximum number of keys in the page. 0 selects 10,000, which is also the maximum.
	Limit int
	// Sums must be set if and only if the topic is a counter.
	Sums bool
	// KeysOnly allows the values to be omitted.
	KeysOnly bool
}

// KeyPage is one page of a scan, in key order.
type KeyPage struct {
	// Items may be short or empty even if more pages follow.
	Items []KeyValue
	// Next is the position to pass as KeyScan.After to get the next page. It is nil on the last page.
	Next []byte
}

// Limits of one page.
const (
	maxScanKeys  = 10_000
	maxScanBytes = 4 << 20
)

// ScanKeys lists keys with their values. Within a page, the keys of each range are a consistent snapshot, but
// different ranges and later pages may reflect later writes. It returns the same errors as ReadKey.
func (k *Store) ScanKeys(ctx context.Context, q KeyScan) (KeyPage, error) {
	t, err := k.topicForRead(q.Topic)
	if err != nil {
		return KeyPage{}, err
	}
	return k.scan(ctx, t, q)
}

func (k *Store) scan(ctx context.Context, t *topics.Topic, q KeyScan) (KeyPage, error) {
	of := KeyRead{Topic: q.Topic, Sum: q.Sums}
	if err := of.checkTopic(t.Info()); err != nil {
		return KeyPage{}, err
	}
	if q.Limit <= 0 || q.Limit > maxScanKeys {
		q.Limit = maxScanKeys
	}
	ctx, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for {
		page, ok, err := k.scanKeys(ctx, t, &q)
		if ok || err != nil {
			return page, err
		}
		if err := refresh(t); err != nil {
			return KeyPage{}, err
		}
	}
}

// scanKeys gets a page from each range and merges them. It returns false if the scan must be retried, for
// example because a leader changed.
func (k *Store) scanKeys(ctx context.Context, t *topics.Topic, q *KeyScan) (page KeyPage, ok bool, err error) {
	activeRanges := t.ActiveRanges()
	pages, oks := make([]KeyPage, len(activeRanges)), make([]bool, len(activeRanges))
	var asked errgroup.Group
	asked.SetLimit(16)
	for i, r := range activeRanges {
		asked.Go(func() (err error) {
			pages[i], oks[i], err = k.scanRange(ctx, r, q)
			return err
		})
	}
	if err := asked.Wait(); err != nil || slices.Contains(oks, false) {
		return page, false, err
	}
	// Each range's page may end at a different key. The merged page must end at the lowest of these keys,
	// because keys after it may be missing.
	for _, p := range pages {
		if p.Next != nil && (page.Next == nil || bytes.Compare(p.Next, page.Next) < 0) {
			page.Next = p.Next
		}
		page.Items = append(page.Items, p.Items...)
	}
	slices.SortFunc(page.Items, func(a, b KeyValue) int { return bytes.Compare(a.Key, b.Key) })
	size := 0
	for n := range page.Items {
		v := &page.Items[n]
		if page.Next != nil && bytes.Compare(v.Key, page.Next) > 0 {
			page.Items = page.Items[:n]
			break
		}
		if size += len(v.Key) + len(v.Value); n == q.Limit || n > 0 && size > maxScanBytes {
			page.Next, page.Items = page.Items[n-1].Key, page.Items[:n]
			break
		}
	}
	return page, true, nil
}

// scanRange returns a page from the leader of a range. It returns false if the scan must be retried.
func (k *Store) scanRange(ctx context.Context, r *topics.Range, q *KeyScan) (page KeyPage, ok bool, err error) {
	err = rpc.ScanKeys.OnLeader(ctx, k.rpc, rpc.LeaderCall[*peerpb.ScanKeysRequest, *peerpb.ScanKeysResponse]{
		Range: r,
		Local: func(ctx context.Context) (_ bool, err error) {
			page, ok, err = k.scanLocal(ctx, r, q)
			return ok, err
		},
		Request: func() *peerpb.ScanKeysRequest {
			return &peerpb.ScanKeysRequest{
				Topic: topicIDBytes(r), Range: uint64(r.ID()), Prefix: q.Prefix, After: q.After, Limit: uint32(q.Limit), KeysOnly: q.KeysOnly,
			}
		},
		Response: func(_ context.Context, res *peerpb.ScanKeysResponse) error {
			page.Next, ok = res.Next, true
			for _, m := range res.Items {
				page.Items = append(page.Items, valueFromPB(m))
			}
			return nil
		},
		Retry: rpc.RetryTransient,
		// The range may have been split or merged, so the caller starts again with the topic's current ranges.
		Resolve: func() (rpc.Range, error) { return nil, nil },
	})
	return page, ok, err
}

// scanLocal returns a page of a locally led range. It returns false if the scan must be retried.
func (k *Store) scanLocal(ctx context.Context, r *topics.Range, q *KeyScan) (out KeyPage, ok bool, err error) {
	part, err := r.LockForRead(ctx)
	if part == nil || err != nil {
		return out, false, err
	}
	page := r.Leader().RetainedKeys().Scan(q.Prefix, q.After, q.Limit, r.Leader().LogTime())
	if page.Tick {
		return out, false, r.TickAndWait(ctx, part.FlushAndUnlock)
	}
	lead := r.Leader().ExpiryLead()
	defer func() {
		for i := range out.Items {
			out.Items[i].Expiry = lead.FromLog(out.Items[i].Expiry)
		}
	}()
	// Note the topic's type now. Confirming the read releases the range lock, after which a split may move the
	// key index to another range.
	counters := r.Leader().Keys().Counter.Index != nil
	if current, err := r.ConfirmReadAndUnlock(ctx, part, topics.ByLease); !current || err != nil {
		return out, false, err
	}
	if counters {
		return KeyPage{sumsOf(page.Items), page.Next}, true, nil
	}
	if q.KeysOnly {
		return KeyPage{keysOf(page.Items), page.Next}, true, nil
	}
	values, err := k.recordsAt(ctx, r.Topic(), page.Items)
	if errors.Is(err, logreader.ErrCompacted) {
		r.ForgetTrimmed()
		return out, false, nil
	}
	if err != nil {
		return out, false, err
	}
	out.Next = page.Next
	size := 0
	for _, v := range slices.DeleteFunc(values, func(v KeyValue) bool { return !v.Found }) {
		if size += len(v.Key) + len(v.Value); len(out.Items) > 0 && size > maxScanBytes {
			out.Next = out.Items[len(out.Items)-1].Key
			break
		}
		out.Items = append(out.Items, v)
	}
	return out, true, nil
}
