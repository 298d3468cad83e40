package quorum

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// trio is a test fixture with three stores of one range. By default, writes complete and messages arrive
// immediately.
type trio struct {
	t           testing.TB
	now         Instant
	ranges      [3]*Range
	view        View
	partitioned [3]bool // drop the store's messages in both directions
	slow        [3]bool // hold the store's writes until catchUp
	writes      [3][]Write
	disk        [3][][]byte // the batches of all segments
	seals       [3][]ident.Offset
	results     []Result
	reads       []Read
	last        [3]Ready // each store's most recent Ready
	sent        int
}

func (t *trio) owner(i int) catalog.Owner {
	return catalog.Owner{Store: ident.StoreID{byte(i + 1)}, Process: ident.Incarnation{byte(i + 1), 1}}
}

func newTrio(tb testing.TB, change func(*Config)) *trio {
	t := &trio{t: tb}
	slots := []ident.StoreID{{1}, {2}, {3}}
	t.view = View{Range: &catalog.Range{
		ID: 7, Epoch: 1, Version: 1, Owner: t.owner(0),
		Open: &catalog.OpenSegment{ID: 1, Epoch: 1, Replicas: slots},
	}}
	for i := range t.ranges {
		l, err := NewLeases(0, LeaseConfig{Self: t.owner(i)})
		t.must(err)
		cfg := Config{Range: 7, Self: t.owner(i), Leases: l}
		if change != nil {
			change(&cfg)
		}
		t.ranges[i], err = New(0, cfg, Disk{})
		t.must(err)
	}
	return t
}

func (t *trio) must(err error) {
	if err != nil {
		t.t.Helper()
		t.t.Fatal(err)
	}
}

// settle handles the Ready values of all stores until there is no more work.
func (t *trio) settle() {
	for busy := true; busy; {
		busy = false
		for i, r := range t.ranges {
			ready := r.Ready()
			if ready.Empty() {
				continue
			}
			busy = true
			for _, w := range ready.Writes {
				if w.Kind == WriteSeal {
					t.seals[i] = append(t.seals[i], w.Tail.End)
				}
				if w.Kind == WriteAppend {
					t.disk[i] = append(t.disk[i], w.Batch)
				}
				if t.slow[i] {
					t.writes[i] = append(t.writes[i], w)
				} else {
					r.Stored(t.now, w.Serial, Durable)
				}
			}
			for j := range ready.Messages {
				m := &ready.Messages[j]
				t.sent++
				if to := int(m.To[0]) - 1; !t.partitioned[i] && !t.partitioned[to] {
					t.ranges[to].Step(t.now, m)
				}
			}
			for _, l := range ready.Loads {
				t.load(i, l)
			}
			t.results = append(t.results, ready.Results...)
			t.reads = append(t.reads, ready.Reads...)
			t.last[i] = ready
		}
	}
}

func (t *trio) load(i int, l Load) {
	var out [][]byte
	for _, b := range t.disk[i] {
		h, err := batch.ParseHeader(b)
		t.must(err)
		if h.Base >= l.From && len(out) < 2 {
			out = append(out, b)
		}
	}
	t.ranges[i].Loaded(t.now, l.ID, out)
}

// catchUp completes store i's held writes with the given outcome.
func (t *trio) catchUp(i int, done WriteOutcome) {
	t.slow[i] = false
	for _, w := range t.writes[i] {
		t.ranges[i].Stored(t.now, w.Serial, done)
	}
	t.writes[i] = nil
	t.settle()
}

// applied applies a proposal to the fixture's catalog view and returns the new view.
func (t *trio) applied(p Proposal, owner catalog.Owner) View {
	next := *t.view.Range
	open := *next.Open
	if p.Seal.End > open.Base {
		next.Segments = append(next.Segments, catalog.SealedSegment{OpenSegment: open, Seal: p.Seal})
	}
	if p.Kind == ProposeGrant {
		next.Epoch++
	}
	next.Version++
	next.Owner = owner
	if next.Open = nil; p.Kind != ProposeEnd {
		next.Open = &catalog.OpenSegment{
			ID: open.ID + 1, Epoch: next.Epoch, Base: p.Seal.End, UserBefore: open.UserBefore + p.Seal.Users,
			Chain: p.Seal.Digest, Replicas: open.Replicas,
		}
	}
	t.view = View{Range: &next}
	return t.view
}

// advance moves the clock forward by d, ticking all stores.
func (t *trio) advance(d time.Duration) {
	for end := t.now.Add(d); t.now < end; {
		t.now = t.now.Add(10 * time.Millisecond)
		for _, r := range t.ranges {
			r.Tick(t.now)
		}
		t.settle()
	}
}

func (t *trio) serve() {
	t.must(t.ranges[0].AcquireLeadership(t.now, t.view))
	t.settle()
}

func (t *trio) append(token uint64) error {
	err := t.ranges[0].Append(t.now, 1, token, oneRecord(t.t, 100))
	t.settle()
	return err
}

// tokensWith returns the tokens of the appends with outcome f, in result order.
func (t *trio) tokensWith(f AppendOutcome) (tokens []uint64) {
	for _, r := range t.results {
		if r.Outcome == f {
			tokens = append(tokens, r.Token)
		}
	}
	return tokens
}

func oneRecord(tb testing.TB, size int) []byte {
	b := batch.NewBuilder(batch.Options{})
	if err := b.Add(&batch.Record{Value: make([]byte, size), Time: 1}); err != nil {
		tb.Fatal(err)
	}
	return b.Finish()
}

// forget clears the recorded results and batches, so that a benchmark's memory does not grow.
func (t *trio) forget() {
	t.results, t.reads = t.results[:0], t.reads[:0]
	for i := range t.disk {
		t.disk[i] = t.disk[i][:0]
	}
}
