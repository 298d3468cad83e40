package queue

import (
	"bytes"
	"encoding/hex"
	"os"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// shardedExample returns the example queue sharded into three parts.
func shardedExample(t testing.TB, id uint64) (stored []byte, first *State) {
	stored, err := example().Shard(nil, 1, day, [8]byte{7}, id, 3)
	if err == nil {
		first, err = Load(stored, 1, day)
	}
	if err != nil {
		t.Fatal(err)
	}
	return stored, first
}

func TestShardedStateEncodingIsStable(t *testing.T) {
	const file = "testdata/version3.hex"
	stored, first := shardedExample(t, 99)
	_, stored, _ = splitSections(stored)
	got := []byte(hex.EncodeToString(stored) + "\n")
	if *update {
		if err := os.WriteFile(file, got, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
		t.Errorf("encoded as\n%s, want\n%s, %v", got, want, err)
	}
	if first.Of != 3 || first.LayoutID != 99 || !first.ByKey || !first.Pending || len(first.Seeds) != 2 || first.Leased() != 1 {
		t.Errorf("unexpected decoded state %+v", first)
	}
}

func TestPartsCoverKeyspaceAndMatchSlots(t *testing.T) {
	for of := 2; of <= MaxParts; of++ {
		next, sum := ident.Position(0), uint64(0)
		for number := range of {
			p := Part{number, of}
			b := p.keyRanges()[0]
			if b.First != next || SlotOf(uint64(b.First)).Part(of) != number || SlotOf(uint64(b.Last)).Part(of) != number {
				t.Errorf("%+v has %v", p, b)
			}
			next, sum = b.Last+1, sum+p.share(101)
		}
		if next != 0 || sum != 101 {
			t.Errorf("%d shards end at %x and sum to %d, want 0 and 101", of, next, sum)
		}
	}
}

// A backup copies the other parts after the first, so it can contain parts that do not belong to the first
// part's layout.
func TestPartOfOtherLayoutIsIgnored(t *testing.T) {
	_, before := shardedExample(t, 1)
	_, first := shardedExample(t, 2)
	own := first.Seeds[0]
	for _, stored := range [][]byte{nil, before.Seeds[0]} {
		if !bytes.Equal(first.PartState(1, stored), own) {
			t.Error("shard does not start from its seed")
		}
	}
	first.MarkPropagated(first.Revision)
	if first.PartState(1, before.Seeds[0]) != nil || !bytes.Equal(first.PartState(1, own), own) {
		t.Error("shard resumed from a state that is not its own")
	}
}

func TestShardingWaitsForReceiptsWithoutSlot(t *testing.T) {
	s, err := Load(example().HandOver(nil, 1, day, [8]byte{}), 1, day)
	if err != nil {
		t.Fatal(err)
	}
	if s.CanShard() {
		t.Error("CanShard is true while a receipt of an earlier coordinator is outstanding")
	}
	if leases := s.Claim(time.Hour, 10, time.Minute, anything); len(leases) == 0 || !s.CanShard() {
		t.Error("queue cannot be sharded after the old lease expired")
	}
}

func TestPartChangesOrderWhenEmpty(t *testing.T) {
	s := example()
	s.ApplySettings(New(Settings{MaxAttempts: 9}, start))
	if !s.Ordered || s.FreeSlots() > 0 || s.MaxAttempts != 9 {
		t.Errorf("with open records: %+v, %d free slots", s.Settings, s.FreeSlots())
	}
	for s.last != nil {
		s.Forget(s.last.place)
	}
	if !s.Reorder() || s.Ordered || s.FreeSlots() == 0 {
		t.Errorf("without open records: %+v, %d free slots", s.Settings, s.FreeSlots())
	}
}

func TestShardingRequiresSustainedLoadOnManyKeys(t *testing.T) {
	for _, c := range []struct {
		name       string
		rates      []int
		keyspacing uint64
		cut        bool
	}{
		{"steady", []int{256}, 1 << 56, true},
		{"light", []int{199}, 1 << 56, false},
		{"bursts", []int{5000, 5000, 5000, 5000, 5000, 10}, 1 << 56, false},
		{"one key", []int{256}, 0, false},
		{"keys in a corner", []int{256}, 1 << 50, false},
	} {
		var m Meter
		cut := false
		for second := range 60 {
			for i := range c.rates[second%len(c.rates)] {
				if m.Count(1) {
					m.Sample(SlotOf(uint64(i) * c.keyspacing))
				}
			}
			if m.Busy(time.Duration(second+1)*time.Second, 200, 10*time.Second) {
				cut = cut || m.Spreads(3)
				if m.Spreads(1) {
					t.Errorf("%s: queue would be sharded on a single node", c.name)
				}
			}
		}
		if cut != c.cut {
			t.Errorf("%s: sharded = %v", c.name, cut)
		}
	}
}
