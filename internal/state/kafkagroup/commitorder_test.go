package kafkagroup

import (
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
)

// selfAssigned is a consumer that commits one partition from outside the group, on one connection.
type selfAssigned struct {
	partition int32
	stamp     Stamp
}

// next returns the consumer's next commit.
func (c *selfAssigned) next(offset int64) (Stamp, []TopicOffsets) {
	c.stamp.Sequence++
	return c.stamp, []TopicOffsets{{ID: ident.TopicID{1}, Name: "t", Offsets: []Offset{{Partition: c.partition, Offset: offset}}}}
}

func TestBusyConsumerDoesNotBlockRewindOfAnotherPartition(t *testing.T) {
	now := Time{Cluster: 100}
	s := New(now)
	commit := func(c *selfAssigned, offset int64, want error) {
		t.Helper()
		now.Cluster++
		stamp, offsets := c.next(offset)
		if err := s.Commit(now, Caller{Generation: -1}, stamp, offsets); err != want {
			t.Fatalf("committing %d in partition %d: got %v, want %v", offset, c.partition, err, want)
		}
	}
	abandoned, busy := &selfAssigned{0, Stamp{Connected: 1}}, &selfAssigned{1, Stamp{Connected: 2}}
	rewinder := &selfAssigned{0, Stamp{Connected: 3}}
	commit(busy, 1, nil)
	commit(rewinder, 50, nil)
	commit(busy, 2, nil)
	commit(abandoned, 40, ErrOvertaken)
	commit(rewinder, 10, nil)
	commit(busy, 3, nil)

	// The next coordinator knows only the order of all commits, so a rewind takes one new connection.
	var err error
	if s, err = Load(s.Append(nil), now); err != nil {
		t.Fatal(err)
	}
	commit(abandoned, 5, ErrOvertaken)
	commit(rewinder, 5, ErrOvertaken)
	rewinder.stamp = Stamp{Connected: now.Cluster}
	commit(busy, 4, nil)
	commit(rewinder, 5, nil)
}

func TestOnlyProgressOnOneConnectionIsNoReset(t *testing.T) {
	s, outside := New(Time{}), Caller{Generation: -1}
	consumer, tool := &selfAssigned{0, Stamp{Connected: 10}}, &selfAssigned{0, Stamp{Connected: 20}}
	var got []bool
	for _, step := range []struct {
		by     *selfAssigned
		offset int64
	}{{consumer, 1}, {consumer, 2}, {consumer, 2}, {consumer, 1}, {tool, 9}} {
		stamp, commit := step.by.next(step.offset)
		got = append(got, len(s.Resets(outside, stamp, commit)) > 0)
		if err := s.Commit(Time{}, outside, stamp, commit); err != nil {
			t.Fatal(err)
		}
	}
	if want := []bool{true, false, false, true, true}; !slices.Equal(got, want) {
		t.Errorf("the resets are %v, want %v", got, want)
	}
}

func TestAbandonedConnectionCannotRewindAfterItHasMovedForward(t *testing.T) {
	f := stable(t)
	abandoned, current := f.now.Cluster-20, f.now.Cluster-10
	f.expect(f.Commit(f.now, outside, Stamp{current, 1}, at(30)), nil)
	f.expect(f.Commit(f.now, outside, Stamp{abandoned, 1}, at(30)), nil)
	f.expect(f.Commit(f.now, outside, Stamp{abandoned, 2}, at(20)), ErrOvertaken)
	f.expectOffset(30)
}

func TestCommitAfterThatOfMemberIsReset(t *testing.T) {
	f := stable(t)
	tool := Stamp{f.now.Cluster, 1}
	f.expect(f.Commit(f.now, outside, tool, at(10)), nil)
	f.join(request("a", Direct), nil)
	f.pass(gatherDelay)
	_, _, err := f.Sync(f.now, SyncRequest{Caller: f.as("a"), Assignments: map[string][]byte{"a": nil}})
	f.expect(err, nil)
	f.expect(f.Commit(f.now, f.as("a"), Stamp{f.now.Cluster, 1}, at(20)), nil)
	if tool.Sequence++; len(f.Resets(outside, tool, at(30))) == 0 {
		t.Error("skipping records after a member's commit is not a reset")
	}
}
