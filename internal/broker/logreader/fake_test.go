package logreader

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// The reader runs on localStore, and every segment is on the two other stores.
var localStore, storeA, storeB = ident.StoreID{1}, ident.StoreID{2}, ident.StoreID{3}

// fakeCluster is an in-memory topic that implements Host and Topic. A test changes it as a leader would, and
// reads it through log.
type fakeCluster struct {
	t    *testing.T
	log  *Log
	done chan struct{}

	mu       sync.Mutex
	info     catalog.Topic
	state    *State
	segments map[ident.SegmentID]*fakeSegment
	now      ident.Timestamp // append time of the latest batch
	reads    int             // successful calls of Replica.Read
	// lagging stops commits from reaching the reader's broker until it asks the leaders.
	lagging bool
	// leaderErr fails requests to the leaders, replicaErr reads from a store, and deleted all reads at the end.
	leaderErr, deleted error
	replicaErr         map[ident.StoreID]error
	// unapplied, if not nil, is a change of the catalog that the reader's broker learns of at its next barrier.
	unapplied func()
	// beforeRead, if not nil, runs before each request to a replica.
	beforeRead func()
	// view is the leader's view of the transactions, and knownView the one that the reader's broker has.
	view, knownView *kafkatxn.View
}

// fakeSegment holds a segment's batches. Of its two high watermarks, committed is the leader's and known is the
// one that the reader's broker has learned.
type fakeSegment struct {
	batches                   [][]byte
	written, committed, known HighWatermark
	deleted                   bool
}

func newFakeCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{
		t: t, done: make(chan struct{}),
		info:     catalog.Topic{ID: ident.TopicID{7}, Name: catalog.Name{Topic: "t"}, Type: catalog.Log, Settings: catalog.DefaultSettings()},
		segments: map[ident.SegmentID]*fakeSegment{}, replicaErr: map[ident.StoreID]error{},
	}
	c.addRange(keyspace.Full())
	counter := func() prometheus.Counter { return prometheus.NewCounter(prometheus.CounterOpts{Name: "c"}) }
	c.log = New(&c.info, c, c, NewCache(CacheConfig{HistoryBytes: 1 << 20}), &Metrics{
		Fetch: prometheus.ObserverFunc(func(float64) {}), Records: counter(), Bytes: counter(), Scanned: counter(),
		Gaps: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "gaps"}, []string{"reason"}),
	})
	return c
}

// change runs f under the lock and then wakes the readers.
func (c *fakeCluster) change(f func()) {
	defer c.log.Notifier.Notify()
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// addRange adds an active range. Range IDs count from 1.
func (c *fakeCluster) addRange(keys keyspace.KeyRange, parents ...*catalog.Range) {
	r := &catalog.Range{ID: ident.RangeID(len(c.info.Ranges) + 1), KeyRange: keys, Epoch: 1}
	for _, p := range parents {
		r.Parents, p.Children, r.Epoch = append(r.Parents, p.ID), append(p.Children, r.ID), max(r.Epoch, p.Epoch+1)
	}
	c.info.Ranges = append(c.info.Ranges, r)
	c.openSegment(r, HighWatermark{})
}

func (c *fakeCluster) openSegment(r *catalog.Range, at HighWatermark) {
	at.Open = ident.SegmentID(len(c.segments) + 1)
	r.Open = &catalog.OpenSegment{ID: at.Open, Epoch: r.Epoch, Base: at.End, UserBefore: at.Users, Replicas: []ident.StoreID{storeA, storeB}}
	c.segments[at.Open] = &fakeSegment{written: at, committed: at, known: at}
}

// seal ends a range's open segment at its committed offset, and returns that end.
func (c *fakeCluster) seal(r *catalog.Range) HighWatermark {
	end := c.segments[r.Open.ID].committed
	if end.End > r.Open.Base {
		seal := catalog.Seal{End: end.End, Users: end.Users - r.Open.UserBefore, LastTime: c.now}
		r.Segments, r.LastTime = append(r.Segments, catalog.SealedSegment{OpenSegment: *r.Open, Seal: seal}), c.now
	}
	r.Open = nil
	return end
}

func (c *fakeCluster) roll(id int) {
	c.change(func() { c.openSegment(c.info.Ranges[id-1], c.seal(c.info.Ranges[id-1])) })
}

// failOver starts a new epoch whose log continues at end, as if the records after it had not been synced.
func (c *fakeCluster) failOver(id int, end ident.Offset) {
	c.change(func() {
		r := c.info.Ranges[id-1]
		c.segments[r.Open.ID].committed = HighWatermark{End: end, Users: uint64(end)}
		r.Epoch++
		c.openSegment(r, c.seal(r))
	})
}

func (c *fakeCluster) split(id int) {
	c.change(func() {
		r := c.info.Ranges[id-1]
		c.seal(r)
		middle, _ := r.KeyRange.Middle()
		c.addRange(keyspace.KeyRange{First: r.KeyRange.First, Last: middle - 1}, r)
		c.addRange(keyspace.KeyRange{First: middle, Last: r.KeyRange.Last}, r)
	})
}

func (c *fakeCluster) merge(lower, upper int) {
	c.change(func() {
		a, b := c.info.Ranges[lower-1], c.info.Ranges[upper-1]
		c.seal(a)
		c.seal(b)
		c.addRange(keyspace.KeyRange{First: a.KeyRange.First, Last: b.KeyRange.Last}, a, b)
	})
}

// trim deletes the oldest segment of a range, as retention does.
func (c *fakeCluster) trim(id int) {
	c.change(func() {
		r := c.info.Ranges[id-1]
		g := r.Segments[0]
		r.Start, r.UserBefore, r.Segments = g.End, g.UserBefore+g.Users, r.Segments[1:]
		c.segments[g.ID].batches = nil
	})
}

// write appends records without committing them, in one batch for each range. A record's key is the part of its
// value before the first "=", or the whole value.
func (c *fakeCluster) write(kind batch.Kind, values ...string) {
	c.change(func() {
		c.now++
		for _, r := range c.info.Ranges {
			b := batch.NewBuilder(batch.Options{Kind: kind})
			for _, v := range values {
				if key := []byte(keyOf(v)); r.Open != nil && r.KeyRange.Contains(keyspace.PositionOf(key)) {
					if err := b.Add(&batch.Record{Key: key, Value: []byte(v)}); err != nil {
						c.t.Fatal(err)
					}
				}
			}
			n := b.Count()
			if n == 0 {
				continue
			}
			g, raw := c.segments[r.Open.ID], b.Finish()
			batch.Stamp{Epoch: r.Epoch, Base: g.written.End, UserBefore: g.written.Users, AppendTime: c.now}.Apply(raw)
			g.batches = append(g.batches, raw)
			g.written.End += ident.Offset(n)
			if kind == batch.Data {
				g.written.Users += uint64(n)
			}
		}
	})
}

func (c *fakeCluster) commit() {
	c.change(func() {
		for _, g := range c.segments {
			if g.committed = g.written; !c.lagging {
				g.known = g.committed
			}
		}
	})
}

// produce writes and commits user records.
func (c *fakeCluster) produce(values ...string) {
	c.write(batch.Data, values...)
	c.commit()
}

func keyOf(value string) string {
	key, _, _ := strings.Cut(value, "=")
	return key
}

func (c *fakeCluster) Self() ident.StoreID                            { return localStore }
func (c *fakeCluster) Alive(ident.StoreID) bool                       { return true }
func (c *fakeCluster) Local(ident.SegmentID) (*storage.Segment, bool) { return nil, false }
func (c *fakeCluster) View(f func(*catalog.Catalog))                  { f(catalog.NewCatalog(catalog.New())) }
func (c *fakeCluster) Barrier(context.Context) error                  { return nil }
func (c *fakeCluster) Done() <-chan struct{}                          { return c.done }
func (c *fakeCluster) Closed() error                                  { return status.New(status.Unavailable, "closed") }
func (c *fakeCluster) Refresh() bool                                  { return false }
func (c *fakeCluster) LeasedIn([]keyspace.KeyRange) bool              { return false }
func (c *fakeCluster) LearnFromReplicas()                             {}
func (c *fakeCluster) Running(ident.StoreID) bool                     { return true }
func (c *fakeCluster) Distance(ident.StoreID) Distance                { return Far }
func (c *fakeCluster) Degraded() bool                                 { return false }
func (c *fakeCluster) WatchLeaders()                                  {}

func (c *fakeCluster) BarrierOf(context.Context, catalog.Name) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unapplied != nil {
		c.unapplied()
		c.unapplied = nil
	}
	return nil
}

func (c *fakeCluster) Remote(id ident.SegmentID, store ident.StoreID) Replica {
	return fakeReplica{c, id, store}
}

func (c *fakeCluster) State() *State {
	c.mu.Lock()
	defer c.mu.Unlock()
	info := c.info
	info.Ranges = nil
	var active []*catalog.Range
	for _, r := range c.info.Ranges {
		snapshot := *r
		if info.Ranges = append(info.Ranges, &snapshot); !r.Sealed() {
			active = append(active, &snapshot)
		}
	}
	slices.SortFunc(active, func(a, b *catalog.Range) int { return cmp.Compare(a.KeyRange.First, b.KeyRange.First) })
	// Like a real topic, return the same pointer until the state changes.
	if c.state == nil || !reflect.DeepEqual(c.state.Info, &info) {
		c.state = StateOf(&info, active)
	}
	return c.state
}

func (c *fakeCluster) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deleted
}

func (c *fakeCluster) HighWatermark(r *catalog.Range) HighWatermark {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.segments[r.Open.ID].known
}

func (c *fakeCluster) SyncWatermarksIn(ctx context.Context, _ []keyspace.KeyRange) error {
	return c.SyncWatermarks(ctx)
}

func (c *fakeCluster) SyncWatermarks(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderErr != nil {
		return c.leaderErr
	}
	for _, g := range c.segments {
		g.known = g.committed
	}
	c.knownView = c.view
	return nil
}

func (c *fakeCluster) TxnView(*catalog.Range) (*kafkatxn.View, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.knownView, c.info.KafkaTxns
}

// fakeReplica implements Replica. Like a real one, it also returns batches that are not committed.
type fakeReplica struct {
	c       *fakeCluster
	segment ident.SegmentID
	store   ident.StoreID
}

// scan calls f for each batch until f returns false, and returns the end of the replica.
func (r fakeReplica) scan(f func(h batch.Header, raw []byte) bool) (HighWatermark, error) {
	if r.c.beforeRead != nil {
		r.c.beforeRead()
	}
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	g := r.c.segments[r.segment]
	if err := r.c.replicaErr[r.store]; err != nil {
		return g.written, err
	}
	if g.deleted {
		return g.written, storage.ErrOutOfRange
	}
	for _, raw := range g.batches {
		if h, err := batch.ParseHeader(raw); err != nil || !f(h, raw) {
			return g.written, err
		}
	}
	return g.written, nil
}

func (r fakeReplica) Read(from ident.Offset, limit storage.Limit) (out storage.Batches, err error) {
	size := 0
	_, err = r.scan(func(h batch.Header, raw []byte) bool {
		if h.End() <= from {
			return true
		}
		if size += len(raw); len(out.List) == 0 {
			r.c.reads++
		} else if limit.Bytes > 0 && size > limit.Bytes {
			return false
		}
		out.List = append(out.List, raw)
		return limit.Records == 0 || int(h.End()-from) < limit.Records
	})
	return out, err
}

func (r fakeReplica) SeekTime(t ident.Timestamp, end ident.Offset) (ident.Offset, error) {
	_, err := r.scan(func(h batch.Header, _ []byte) bool {
		if h.AppendTime >= t {
			end = h.Base
		}
		return h.AppendTime < t
	})
	return end, err
}

func (r fakeReplica) UserBefore(at ident.Offset) (users uint64, err error) {
	_, err = r.scan(func(h batch.Header, _ []byte) bool {
		users = uint64(min(at, h.End())) - h.Hidden(min(at, h.End()))
		return h.End() < at
	})
	return users, err
}

func (c *fakeCluster) fetch(req FetchRequest) Delivery {
	c.t.Helper()
	d, err := c.log.Fetch(c.t.Context(), req)
	if err != nil {
		c.t.Fatal(err)
	}
	return d
}

// fetchAll repeats a fetch until it reaches the end, and returns the values and the last cursor.
func (c *fakeCluster) fetchAll(req FetchRequest) (all []string, cursor string) {
	c.t.Helper()
	for range 1000 {
		d := c.fetch(req)
		if d.Gap != nil {
			c.t.Fatalf("unexpected gap %+v", *d.Gap)
		}
		if all = append(all, c.values(d)...); d.AtEnd {
			return all, d.Cursor
		}
		req.Start = after(d.Cursor)
	}
	c.t.Fatal("1000 fetches did not reach the end")
	return nil, ""
}

func (c *fakeCluster) values(d Delivery) (values []string) {
	c.t.Helper()
	if err := d.Each(new(batch.Reader), func(v *batch.View, _ int) error {
		values = append(values, string(v.Value))
		return nil
	}); err != nil {
		c.t.Fatal(err)
	}
	return values
}

// want checks the values of a delivery.
func (c *fakeCluster) want(d Delivery, want ...string) {
	c.t.Helper()
	if got := c.values(d); !slices.Equal(got, want) {
		c.t.Errorf("got records %.20q, want %.20q", got, want)
	}
}

func wantGap(t *testing.T, d Delivery, want Gap) {
	t.Helper()
	if d.Gap == nil || *d.Gap != want {
		t.Errorf("got gap %+v, want %+v", d.Gap, want)
	}
}

func wantCode(t *testing.T, err error, want status.Code) {
	t.Helper()
	if err == nil || status.CodeOf(err) != want {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func after(cursor string) Start { return Start{Kind: StartCursor, Cursor: cursor} }

// generation returns one record with the value "kN=n" for each of 16 keys.
func generation(n int) (values []string) {
	for k := range 16 {
		values = append(values, fmt.Sprintf("k%d=%d", k, n))
	}
	return values
}
