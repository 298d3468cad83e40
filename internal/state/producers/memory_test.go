package producers

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// limited is an Account with a constant limit for each kind of bytes.
type limited struct{ limit, evictable, fixed, peak int64 }

func (a *limited) Set(evictable, fixed int64) bool {
	a.evictable, a.fixed, a.peak = evictable, fixed, max(a.peak, evictable)
	return evictable > a.limit
}

func (a *limited) Grow(n int64) bool {
	return a.evictable+n <= a.limit && !a.Set(a.evictable+n, a.fixed)
}

func (a *limited) MayAddFixed() bool { return a.fixed < a.limit }

func (a *limited) Crowded() bool { return a.fixed >= a.limit/2 }

func newLimited(limit int64) (*State, *limited) {
	s, a := newWindowed(), &limited{limit: limit}
	s.SetAccount(a)
	return s, a
}

// rememberIDs appends the IDs [0, n), one per microsecond.
func rememberIDs(s *State, n int) {
	for i := range n {
		s.Remember(messagesNo(i), 1, ident.Offset(i), t0+ident.Timestamp(i))
	}
}

// wantNewestIDs checks that s has exactly the newest kept of n IDs, and reports the window that they cover.
func wantNewestIDs(t *testing.T, s *State, n, kept int) {
	t.Helper()
	now := t0 + ident.Timestamp(n)
	wantRepeated(t, "the IDs around the limit", repeated(s, now, n-kept-1, n-kept, n-1), 1, 2)
	if got, want := s.ShortAppendWindow(now), time.Duration(kept+1)*time.Microsecond; got != want {
		t.Errorf("the reported window is %v, want %v", got, want)
	}
}

func TestMemoryLimitShortensWindow(t *testing.T) {
	s, a := newLimited(1024 * idBytes)
	rememberIDs(s, 5000)
	wantNewestIDs(t, s, 5000, 1024)
	if s.SetAccount(nil); a.peak != a.limit || a.evictable != 0 {
		t.Errorf("the account had up to %d of %d bytes, and keeps %d", a.peak, a.limit, a.evictable)
	}
}

func TestEvictionForOtherRangesIsReported(t *testing.T) {
	s, a := newLimited(1 << 20)
	rememberIDs(s, 1000)
	if !s.Evict() || a.evictable != 512*idBytes {
		t.Fatalf("%d bytes after an eviction", a.evictable)
	}
	wantNewestIDs(t, s, 1000, 512)
	wantNewestIDs(t, reload(t, s, t0+1000), 1000, 512)
}

func TestLargeSnapshotLoadsWithinLimit(t *testing.T) {
	large := newWindowed()
	rememberIDs(large, 5000)
	s, a := newLimited(1100 * idBytes)
	for _, b := range checkpoint(large, t0+5000) {
		if err := s.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	wantNewestIDs(t, s, 5000, 1024)
	if a.peak > a.limit || a.evictable != 1024*idBytes {
		t.Errorf("the account had up to %d of %d bytes, and now has %d", a.peak, a.limit, a.evictable)
	}
}

func TestAppendIDsLeaveMemoryForKeyWrites(t *testing.T) {
	s, _ := newLimited(1024 * idBytes)
	rememberIDs(s, 5000)
	for i := range 200 {
		s.RememberKeyWrite(KeyWriteID(fmt.Append(nil, i), nil, 0), Place{AppendTime: t0 + 5000})
	}
	if short := s.ShortKeyWriteWindow(t0 + 5000); short != 0 {
		t.Errorf("the window of key writes is shortened to %v", short)
	}
}

func TestMemoryLimitDropsOldestUploads(t *testing.T) {
	s, a := newLimited(100 << 10)
	const n = 2000
	for i := range n {
		sendLine(t, s, fmt.Sprint(i), 1, t0+ident.Timestamp(i))
	}
	if a.evictable > a.limit || s.ShortUploadWindow(t0+n) == 0 || sendLine(t, s, fmt.Sprint(n-MinProducers), 1, t0+n) != Duplicate {
		t.Errorf("%d uploads take %d of %d bytes, and cover %v", s.Len(), a.evictable, a.limit, s.ShortUploadWindow(t0+n))
	}
}

// sendFirst evaluates the first record of a producer, and accepts it if it is new.
func sendFirst(t *testing.T, s *State, id batch.ProducerID, now ident.Timestamp) Evaluation {
	h, records := &batch.Producer{ID: id, Session: 1, First: 1, KeyRange: keyspace.Full()}, []Record{{Sequence: 1}}
	v := s.Evaluate(h, records, now)
	if v.Decision == Append {
		if err := s.Accept(h, records, 1, 0, now); err != nil {
			t.Fatal(err)
		}
	}
	return v
}

func TestMemoryLimitRejectsOnlyNewProducers(t *testing.T) {
	s, _ := newLimited(1)
	named := func(n int) batch.ProducerID { return NamedID(digest(fmt.Append(nil, n))) }
	for i := range MinProducers - 1 {
		sendFirst(t, s, named(i), t0)
	}
	sendFirst(t, s, RandomID([16]byte{}), t0)
	if v := sendFirst(t, s, named(-1), t0); v.Err == nil || v.Err.Code != status.LimitReached {
		t.Errorf("a producer beyond the limit gets %+v", v)
	}
	later := after(CrowdedLifetime)
	if v := sendFirst(t, s, named(-1), later); v.Decision != Append || s.Len() != MinProducers {
		t.Errorf("with an idle unnamed producer to evict, a new one gets %+v, and %d remain", v, s.Len())
	}
	if s.Evict() || sendFirst(t, s, named(0), later).Decision != Duplicate {
		t.Error("a named producer was evicted")
	}
}

func TestProducersAreChargedUntilTheyExpire(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	s, a := newLimited(1 << 30)
	before := heap()
	for i := range 9000 {
		sendFirst(t, s, RandomID(digest(fmt.Append(nil, i))), t0)
	}
	if used := heap() - before; used > a.fixed || used < a.fixed*2/3 {
		t.Errorf("the producers take %d bytes, and are charged %d", used, a.fixed)
	}
	next := s.Expire(t0)
	if next != after(RandomLifetime) || s.Expire(next) != 0 || a.fixed != 0 || heap()-before > 64<<10 {
		t.Errorf("after %v, %d producers take %d bytes, and are charged %d", next.Sub(t0), s.Len(), heap()-before, a.fixed)
	}
	runtime.KeepAlive(s)
}
