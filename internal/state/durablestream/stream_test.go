package durablestream

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

var noon = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

// written returns s as it would be loaded after next was stored at the given epoch and offset.
func written(s *Stream, next State, epoch ident.Epoch, offset ident.Offset) *Stream {
	return &Stream{State: next, Name: s.Name, At: Offset{epoch, offset}}
}

func create(t *testing.T, name string, c Config, data int) *Stream {
	t.Helper()
	s := &Stream{Name: name}
	next, exists, err := s.Create(c, data, noon)
	if exists || err != nil {
		t.Fatalf("create: %v %v", exists, err)
	}
	return written(s, next, 7, ident.Offset(100+data))
}

func TestProducerRetryIsDeduplicated(t *testing.T) {
	s := create(t, "chat", Config{ContentType: "text/plain"}, 0)
	for i, step := range []struct {
		epoch, sequence int64
		repeated        bool
		refused         Reason
	}{
		{0, 0, false, 0},
		{0, 0, true, 0},
		{0, 1, false, 0},
		{0, 0, true, 0},
		{0, 3, false, SequenceGap},
		{1, 1, false, EpochStart},
		{1, 0, false, 0},
		{0, 2, false, Fenced},
	} {
		a := Append{Data: 1, ContentType: "Text/Plain; charset=utf-8", Producer: &Producer{"p", step.epoch, step.sequence}}
		next, repeated, err := s.Append(&a, noon)
		refused := &Rejection{}
		_ = errors.As(err, &refused)
		if repeated != step.repeated || refused.Reason != step.refused {
			t.Errorf("step %d: repeated %v, %v", i, repeated, err)
		}
		if !repeated && err == nil {
			s = written(s, next, 7, s.At.Offset+2)
		}
	}
}

func TestClosedStreamRejectsAppend(t *testing.T) {
	s := create(t, "chat", Config{ContentType: "text/plain"}, 1)
	end := s.End()
	next, _, err := s.Append(&Append{Close: true}, noon)
	if err != nil {
		t.Fatal(err)
	}
	s = written(s, next, 7, 102)
	if !s.Closed || s.End() != end {
		t.Errorf("Closed = %v at %v, want true at %v", s.Closed, s.End(), end)
	}
	if _, repeated, err := s.Append(&Append{Close: true}, noon); !repeated || err != nil {
		t.Errorf("second close = %v, %v, want a duplicate", repeated, err)
	}
	var refused *Rejection
	if _, _, err := s.Append(&Append{Data: 1, ContentType: "text/plain"}, noon); !errors.As(err, &refused) || refused.Reason != Closed {
		t.Errorf("append to a closed stream = %v, want Closed", err)
	}
}

// A stream with a TTL lives for at least that long after each use, and at most 25% longer.
func TestReadRenewsTTL(t *testing.T) {
	s := create(t, "chat", Config{ContentType: "text/plain", TTL: 100}, 1)
	now := noon
	for range 5 {
		now = now.Add(99 * time.Second)
		next, changes := s.Read(now)
		if !s.Live(now) || !changes || next.Tail != s.End() {
			t.Fatalf("after %v: %v, %+v", now.Sub(noon), s.Live(now), next)
		}
		s = written(s, next, 7, s.At.Offset+1)
	}
	if _, changes := s.Read(now.Add(time.Second)); changes {
		t.Error("every read is persisted, want closely spaced reads to be skipped")
	}
	if s.Live(now.Add(126 * time.Second)) {
		t.Error("unused stream did not expire")
	}
}

func TestForkContinuesSource(t *testing.T) {
	source := create(t, "chat", Config{ContentType: "text/plain"}, 1)
	first := source.End()
	next, _, err := source.Append(&Append{Data: 2, ContentType: "text/plain"}, noon)
	if err != nil {
		t.Fatal(err)
	}
	source = written(source, next, 7, 110)
	s := &Stream{Name: "fork"}
	if next, _, err = s.Fork(source, first, Config{From: "chat"}, 0, noon); err != nil {
		t.Fatal(err)
	}
	s = written(s, next, 3, 5) // the fork's range may have a lower epoch than the source's
	if s.End() != first || s.ContentType != "text/plain" || !s.IsForkOf(source) {
		t.Errorf("fork ends at %v, want %v: %+v", s.End(), first, s.State)
	}
	if next, _, err = s.Append(&Append{Data: 1, ContentType: "text/plain"}, noon); err != nil {
		t.Fatal(err)
	}
	s = written(s, next, 3, 7)
	if s.End().Compare(source.End()) <= 0 {
		t.Errorf("fork's data ends at %v, not after its source's end", s.End())
	}
	want := []Part{{"chat", Offset{7, 100}, first, 0}, {"fork", Offset{3, 5}, s.End(), first.Epoch + 1}}
	if got := s.After(Offset{}); !slices.Equal(got, want) {
		t.Errorf("parts =\n%v, want\n%v", got, want)
	}
	if got := s.After(first); !slices.Equal(got, want[1:]) || got[0].After(first) != (Offset{3, 5}) {
		t.Errorf("parts after the fork point = %v", got)
	}
	gone := written(source, source.Delete(), 7, 120)
	if gone.Live(noon) || !s.IsForkOf(gone) {
		t.Error("fork no longer recognizes its deleted source")
	}
	if next, _, err = gone.Create(Config{ContentType: "text/plain"}, 0, noon); err != nil {
		t.Fatal(err)
	}
	if s.IsForkOf(written(gone, next, 7, 130)) {
		t.Error("recreated stream was mistaken for the fork's source")
	}
}

func TestOffsetTextPreservesOrder(t *testing.T) {
	number := rapid.Uint64Range(0, MaxNumber-1)
	offset := rapid.Custom(func(t *rapid.T) Offset {
		return Offset{ident.Epoch(rapid.Uint64().Draw(t, "epoch")), ident.Offset(number.Draw(t, "offset"))}
	})
	rapid.Check(t, func(t *rapid.T) {
		a, b := offset.Draw(t, "a"), offset.Draw(t, "b")
		if got, ok := ParseOffset(a.String()); !ok || got != a {
			t.Fatalf("%s is read as %v", a, got)
		}
		if (a.String() < b.String()) != (a.Compare(b) < 0) {
			t.Fatalf("string order of %s and %s disagrees with Compare", a, b)
		}
	})
	for _, text := range []string{"", "0_0", "-1", "0000000000000000_000000000000000 ", "+000000000000001_0000000000000000", "0000000000000000-0000000000000000"} {
		if o, ok := ParseOffset(text); ok {
			t.Errorf("ParseOffset(%q) = %v, want failure", text, o)
		}
	}
}
