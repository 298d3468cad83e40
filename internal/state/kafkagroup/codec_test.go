package kafkagroup

import (
	"bytes"
	"os"
	"testing"

	"github.com/quirelog/quire/internal/state/kafkatxn"
)

const goldenFile = "testdata/v1.bin"

// example returns a group that uses every field of the format.
func example(t *testing.T) *fixture {
	first := static("a1", "a")
	first.ClientID, first.Host = "billing", "10.0.0.7"
	f := stable(t, first, request("b", Direct))
	commit := append(at(300), TopicOffsets{ID: other, Name: "other", Offsets: []Offset{{7, -1, "note"}, {2, 1 << 40, ""}}})
	f.expect(f.Commit(f.now, f.as("b"), Stamp{f.now.Cluster, 4}, commit), nil)
	invited := request("c", Invited)
	invited.Identity = "carol"
	f.join(invited, ErrMemberIDRequired)
	f.join(request("d", Direct), nil)
	return f
}

func TestGoldenStateLoads(t *testing.T) {
	golden, err := os.ReadFile(goldenFile)
	f := example(t)
	f.expect(err, nil)
	if got := f.Append(nil); !bytes.Equal(got, golden) {
		t.Errorf("the encoding has changed:\n got %x\nwant %x", got, golden)
	}
	f.State, err = Load(golden, f.now)
	f.expect(err, nil)
	f.expectOffset(300)
	f.join(request("b", Known), nil)
	if j := f.join(request("a1", Known), nil); j == nil || j.Generation != 2 || len(j.Members) != 3 {
		t.Errorf("the stored rebalance ended with %+v", j)
	}
	for n := range golden {
		if _, err := Load(golden[:n], f.now); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
}

func TestGoldenStateWithConsumerLoads(t *testing.T) {
	golden, err := os.ReadFile("testdata/v2.bin")
	f := example(t)
	f.expect(err, nil)
	f.NoteConsumer(Caller{Identity: "billing"})
	if got := f.Append(nil); !bytes.Equal(got, golden) {
		t.Errorf("the encoding has changed:\n got %x\nwant %x", got, golden)
	}
	f.State, err = Load(golden, f.now)
	f.expect(err, nil)
	f.NoteConsumer(Caller{Identity: "operator", Generation: -1})
	if f.expectOffset(300); f.Consumer() != "billing" {
		t.Errorf("after a reset, the consumer is %q", f.Consumer())
	}
}

func TestGoldenStateWithAssignmentsAndTxnsLoads(t *testing.T) {
	f := stable(t)
	a, b, w := f.beater("a"), f.beater("b"), f.writer(1)
	b.Instance, b.Rack, b.Assignor, b.Pattern, b.Matches = "pod", new("east"), new(uniformAssignor), new("o.*"), []string{"orders", "other"}
	a.beat(0)
	b.beat(0)
	w.begin().send(a.beat(0).Caller, 300, 0)
	golden, err := os.ReadFile("testdata/v3.bin")
	f.expect(err, nil)
	if got := f.Append(nil); !bytes.Equal(got, golden) {
		t.Errorf("the encoding has changed:\n got %x\nwant %x", got, golden)
	}
	f.failOver()
	a.gets("2 [0 1]")
	b.gets("2 [2 3]")
	w.step(kafkatxn.Commit)
	f.expectOffset(300)
	for n := range golden {
		if _, err := Load(golden[:n], f.now); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}
}

func FuzzLoad(f *testing.F) {
	for _, name := range []string{goldenFile, "testdata/v3.bin"} {
		golden, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(golden)
	}
	f.Add((&State{consumer: "billing"}).Append(nil))
	f.Add(New(Time{}).Append(nil))
	f.Fuzz(func(t *testing.T, stored []byte) {
		s, err := Load(stored, Time{})
		if err != nil {
			return
		}
		if again := s.Append(nil); !bytes.Equal(again, stored) {
			t.Fatalf("%x was encoded again as %x", stored, again)
		}
		_, _ = s.Join(Time{}, request("new", Direct))
		_, _ = s.Beat(Time{}, joining("a", "orders"), topicList{{orders, "orders", 5}})
		s.Expire(Time{})
		if s.Expire(Time{Elapsed: MaxSessionTimeout}); s.Phase() != Empty {
			t.Fatalf("the group is %v after all sessions have ended", s.Phase())
		}
	})
}
