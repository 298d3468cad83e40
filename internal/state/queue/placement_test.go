package queue

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func (l partitionedLog) load(t *testing.T, stored []byte) *State {
	t.Helper()
	s, err := Load(stored, 1, day)
	if err != nil {
		t.Fatal(err)
	}
	s.SetTopic(l)
	return s
}

// drain works on the shards in turn, and loads them again now and then.
func (l partitionedLog) drain(t *testing.T, shards ...*State) (done []keyindex.Place) {
	t.Helper()
	for step := range 400 {
		for i, s := range shards {
			more, err := l.work(s)
			if done = append(done, more...); err != nil {
				t.Fatal(err)
			}
			if s.Open() > 4*s.MaxPerKey {
				t.Fatalf("%d records of four keys are open", s.Open())
			}
			if step%7 == 6 {
				shards[i] = l.load(t, s.Store(nil, 1, day))
			}
		}
	}
	return done
}

// wantEachInOrder checks that the list has each record of the log once, and those of a key and partition in order.
func (l partitionedLog) wantEachInOrder(t *testing.T, done []keyindex.Place) {
	t.Helper()
	for i, keys := range l {
		got, want := map[string][]ident.Offset{}, map[string][]ident.Offset{}
		for offset, key := range keys {
			want[key] = append(want[key], ident.Offset(offset))
		}
		for _, p := range done {
			if int(p.Range) == i+1 {
				got[keys[p.Offset]] = append(got[keys[p.Offset]], p.Offset)
			}
		}
		for key := range want {
			if !slices.Equal(got[key], want[key]) {
				t.Errorf("key %s in partition %d: delivered offsets %v, want %v", key, i, got[key], want[key])
			}
		}
	}
}

func (l partitionedLog) shard(t *testing.T, s *State) []*State {
	t.Helper()
	stored, err := s.Shard(nil, 1, day, [8]byte{7}, 1, 3)
	if err != nil {
		t.Fatal(err)
	}
	first := l.load(t, stored)
	return []*State{first, l.load(t, first.Seeds[0]), l.load(t, first.Seeds[1])}
}

func TestKeyLagsInEachOfItsPartitions(t *testing.T) {
	l := kafkaLog()
	s := New(Settings{Ordered: true}, l.start())
	s.SetTopic(l)
	l.wantEachInOrder(t, l.drain(t, s))
}

func TestShardsInheritJobsByPosition(t *testing.T) {
	l := kafkaLog()
	s := New(Settings{Ordered: true}, l.start())
	s.SetTopic(l)
	done, err := l.work(s)
	if err != nil {
		t.Fatal(err)
	}
	shards := l.shard(t, s)
	for _, shard := range shards {
		for r := shard.first; r != nil; r = r.next {
			if !shard.owns(shard.position(r.place, r.key)) {
				t.Errorf("shard %d holds the record at %v, whose key another shard reads", shard.Number, r.place)
			}
		}
	}
	l.wantEachInOrder(t, append(done, l.drain(t, shards...)...))
}

// stuckState returns the state in which release 8033b700 was left by 50 calls of work on kafkaLog.
func stuckState(t *testing.T) []byte {
	text, err := os.ReadFile("testdata/misplaced.hex")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

func TestStuckQueueIsRepairedWithoutLosingJobs(t *testing.T) {
	l := kafkaLog()
	s := l.load(t, stuckState(t))
	if _, err := l.read(s.Cursor()); err == nil || !s.HasMisplacedKeys() {
		t.Fatal("the stored queue is not stuck")
	}
	if n := s.RewindMisplacedKeys(l.start()); n != 4 || s.Holds(1).RewoundKeys != 4 || s.HasMisplacedKeys() {
		t.Fatalf("rewound %d keys, want 4; the cursor is %v", n, s.Cursor())
	}
	l.wantEachInOrder(t, l.drain(t, s))
}

func TestQueueThatWasShardedWhileStuckIsRepaired(t *testing.T) {
	l := kafkaLog()
	shards := l.shard(t, l.load(t, stuckState(t)))
	borrowed := false
	for _, s := range shards {
		s.RewindMisplacedKeys(l.start())
		borrowed = borrowed || !slices.Equal(s.Cursor().KeyRanges(), s.keyRanges())
	}
	if l.drain(t, shards...); !borrowed {
		t.Error("no shard has borrowed a position")
	}
	for _, s := range shards {
		if got := s.Cursor().KeyRanges(); !slices.Equal(got, s.keyRanges()) || s.Open() > 0 || s.HasLaggingKeys() {
			t.Errorf("shard %d ends with key ranges %v and %d open records", s.Number, got, s.Open())
		}
	}
}

// Without a topic, a state places keys as release 8033b700 did.
func TestShardsOfEarlierReleaseLoseNoJob(t *testing.T) {
	l := kafkaLog()
	s := New(Settings{Ordered: true, MaxAttempts: 1}, l.start())
	read, _ := l.read(l.start())
	s.Ingest(1, FetchResult{Records: read.Records, Next: read.Next})
	stored, err := s.Shard(nil, 1, day, [8]byte{7}, 1, 3)
	if err != nil {
		t.Fatal(err)
	}
	done := map[keyindex.Place]bool{}
	for _, stored := range append([][]byte{stored}, l.load(t, stored).Seeds...) {
		old, _ := Load(stored, 1, day)
		for range 50 {
			finished, _ := l.work(old) // its reads begin to fail
			for _, p := range finished {
				done[p] = true
			}
		}
		shard := l.load(t, old.Store(nil, 1, day))
		if shard.RewindMisplacedKeys(l.start()); shard.ByPosition || !shard.ByKey {
			t.Fatalf("layout = %+v", shard.Layout)
		}
		for _, p := range l.drain(t, shard) {
			done[p] = true
		}
	}
	if len(done) != 4*2*40 {
		t.Errorf("%d jobs were delivered, want %d", len(done), 4*2*40)
	}
}

func TestLayoutByPositionEncodingIsStable(t *testing.T) {
	const golden = "03090103006300"
	l := Layout{Part: Part{1, 3}, LayoutID: 99, ByKey: true, ByPosition: true}
	stored := l.appendTo(nil)
	if got := hex.EncodeToString(stored); got != golden || !LayoutOf(stored).ByPosition {
		t.Errorf("encoded as %s, want %s; decoded as %+v", got, golden, LayoutOf(stored))
	}
}
