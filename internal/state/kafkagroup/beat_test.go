package kafkagroup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// topicList implements Catalog. A topic without partitions has been deleted.
type topicList []Topic

func (l topicList) Lookup(name string) (Topic, bool) {
	if i := slices.IndexFunc(l, func(t Topic) bool { return t.Name == name && t.Partitions > 0 }); i >= 0 {
		return l[i], true
	}
	return Topic{}, false
}

func (l topicList) Deleted(id ident.TopicID) bool {
	return slices.ContainsFunc(l, func(t Topic) bool { return t.ID == id && t.Partitions == 0 })
}

// beater is a member of the consumer protocol that adopts each assignment at once, and states everything in each heartbeat.
type beater struct {
	BeatRequest
	f      *fixture
	topics topicList
}

func joining(id string, topics ...string) BeatRequest {
	return BeatRequest{Caller: Caller{Member: id}, RebalanceTimeout: 20 * time.Second, Named: append([]string{}, topics...), Owned: []TopicPartitions{}}
}

func (f *fixture) beater(id string) *beater {
	return &beater{joining(id, "orders"), f, topicList{{orders, "orders", 4}}}
}

func (b *beater) beat(want Code) *beater {
	b.f.t.Helper()
	res, err := b.f.Beat(b.f.now, b.BeatRequest, b.topics)
	r, _ := errors.AsType[Rejection](err)
	if b.Ticket = max(b.Ticket, res.Ticket, r.Ticket); r.Code != want {
		b.f.t.Fatalf("the heartbeat of %s got %v, want code %d", b.Member, err, want)
	}
	if err == nil {
		b.Generation, b.Owned = res.Epoch, res.Assigned
	}
	return b
}

// gets sends a heartbeat, and compares the epoch and the partitions of the response.
func (b *beater) gets(want string) *beater {
	b.f.t.Helper()
	got := fmt.Sprint(b.beat(0).Generation)
	for _, t := range b.Owned {
		got += fmt.Sprint(" ", t.Partitions)
	}
	if got != want {
		b.f.t.Fatalf("%s got %s, want %s", b.Member, got, want)
	}
	return b
}

func TestPartitionIsGrantedOnlyAfterItsRelease(t *testing.T) {
	f := stable(t)
	a := f.beater("a").gets("1 [0 1 2 3]")
	b := f.beater("b").gets("2")
	old := a.gets("1 [0 1]").Caller
	f.failOver()
	b.gets("2").gets("2")
	f.expect(f.Commit(f.now, old, Stamp{}, at(1)), nil)
	a.gets("2 [0 1]")
	f.expectPhase(Reconciling, 2)
	b.gets("2 [2 3]")
	f.expectPhase(Stable, 2)
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(2)), ErrStaleEpoch)
	f.expect(f.CheckFetcher(f.now, old), ErrStaleEpoch)

	a.Caller = old // the response was lost
	a.gets("2 [0 1]")
	a.Caller, a.Owned = old, b.Owned
	a.beat(FencedMemberEpoch)
}

func inPartitions(numbers ...int32) []TopicOffsets {
	commit := TopicOffsets{ID: orders, Name: "orders"}
	for _, number := range numbers {
		commit.Offsets = append(commit.Offsets, Offset{Partition: number, Offset: 9})
	}
	return []TopicOffsets{commit}
}

func TestEarlierEpochCommitsOnlyPartitionsOwnedEverSince(t *testing.T) {
	f := stable(t)
	a := f.beater("a").gets("1 [0 1 2 3]")
	old, b := a.Caller, f.beater("b").gets("2")
	a.gets("1 [0 1]").gets("2 [0 1]")
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(0, 1)), nil)
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(0, 2)), ErrStaleEpoch)
	f.writer(1).begin().send(old, 9, 0)

	b.gets("2 [2 3]")
	f.expect(f.Leave(f.now, "b", ""), nil)
	a.gets("3 [0 1 2 3]")
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(0)), nil)
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(2)), ErrStaleEpoch)

	f.failOver()
	f.expect(f.Commit(f.now, old, Stamp{}, inPartitions(2)), ErrStaleEpoch)
	f.writer(2).begin().send(old, 9, IllegalGeneration)
}

func TestLateHeartbeatReleasesNothing(t *testing.T) {
	f := stable(t)
	a := f.beater("a")
	late := *a
	a.gets("1 [0 1 2 3]")
	b := f.beater("b").gets("2")
	late.beat(CoordinatorLoadInProgress)
	b.gets("2")
	a.beat(CoordinatorLoadInProgress).gets("1 [0 1]")
}

func TestMemberThatKeepsRevokedPartitionsIsRemoved(t *testing.T) {
	f := stable(t)
	a, b := f.beater("a").beat(0), f.beater("b").beat(0)
	all := a.Owned
	for range 4 {
		a.gets("1 [0 1]").Owned = all
		f.pass(beatInterval)
	}
	a.beat(UnknownMemberID)
	b.gets("3 [0 1 2 3]")
	f.pass(beatSessionTimeout)
	f.expectPhase(Empty, 0)
}

func TestStaticMemberKeepsEpochAndPartitions(t *testing.T) {
	f := stable(t)
	first, second := f.beater("a1"), f.beater("a2")
	first.Instance, second.Instance = "pod", "pod"
	old := *first.gets("1 [0 1 2 3]")
	second.beat(UnreleasedInstanceID)
	first.Generation = RestartEpoch
	first.gets("-2")
	f.failOver()
	f.expect(f.Commit(f.now, old.Caller, Stamp{}, at(9)), ErrStaleEpoch)
	second.gets("1 [0 1 2 3]")
	old.beat(FencedInstanceID)
}

func TestAssignmentFollowsTopicsButNotStaleCatalog(t *testing.T) {
	a := stable(t).beater("a")
	for _, step := range []struct {
		topics topicList
		want   string
	}{
		{nil, "1"},
		{topicList{{orders, "orders", 1}}, "2 [0]"},
		{topicList{{orders, "orders", 2}}, "3 [0 1]"},
		{topicList{{orders, "orders", 1}}, "3 [0 1]"},
		{nil, "3 [0 1]"},
		{topicList{{orders, "orders", 0}, {other, "orders", 3}}, "3"},
		{topicList{{orders, "orders", 2}}, "4 [0 1 2]"},
	} {
		a.topics = step.topics
		a.gets(step.want)
	}
	a.topics = topicList{{other, "orders", MaxAssignmentBytes / slotBytes}}
	a.beat(GroupMaxSizeReached)
}

func TestOnlyEmptyGroupChangesProtocol(t *testing.T) {
	f := stable(t, request("classic", Direct))
	f.expect(f.Commit(f.now, f.as("classic"), Stamp{}, at(5)), nil)
	a := f.beater("a").beat(GroupIDNotFound)
	f.expect(f.Leave(f.now, "classic", ""), nil)
	f.expect(f.Heartbeat(f.now, a.beat(0).Caller), ErrUnknownMember)
	_, err := f.Join(f.now, request("classic", Direct))
	expectRejection(t, err, InconsistentGroupProtocol, "group.protocol")
	f.EndSessions(f.now)
	a.beat(UnknownMemberID)
	f.join(request("classic", Direct), nil)
	if f.expectOffset(5); f.Append(nil)[0] != firstVersion {
		t.Error("a classic group is stored in a newer format")
	}
}

func TestUniformAssignorMovesFewestPartitions(t *testing.T) {
	f, topics := stable(t), topicList{{orders, "orders", 23}, {other, "other", 14}}
	before := map[partitionID]string{}
	check := func(changed string) {
		loads := map[string]int{}
		for id, p := range f.topics.slots() {
			if was := before[id]; was != p.target.ID && was != changed && p.target.ID != changed {
				t.Fatalf("a partition moved from %s to %s because of %s", was, p.target.ID, changed)
			}
			before[id] = p.target.ID
			loads[p.target.ID]++
		}
		for _, m := range f.Members() {
			if extra := loads[m.ID] - 37/len(f.Members()); extra < 0 || extra > 1 {
				t.Fatalf("the loads are %v", loads)
			}
		}
	}
	for i := range 40 {
		check((&beater{joining(fmt.Sprint(i), "orders", "other"), f, topics}).beat(0).Member)
	}
	for i := range 39 {
		f.expect(f.Leave(f.now, fmt.Sprint(i), ""), nil)
		check(fmt.Sprint(i))
	}
}

func TestRangeAssignorAlignsTopics(t *testing.T) {
	f, topics := stable(t), topicList{{orders, "orders", 3}, {other, "other", 3}}
	a, b := &beater{joining("a", "orders", "other"), f, topics}, &beater{joining("b", "orders", "other"), f, topics}
	b.Assignor = new("sticky")
	b.beat(UnsupportedAssignor).Assignor = new(rangeAssignor)
	a.beat(0)
	b.beat(0)
	a.beat(0).gets("2 [0 1] [0 1]")
	b.gets("2 [2] [2]")
}

func TestPatternMatchesWholeNames(t *testing.T) {
	for pattern, want := range map[string]bool{"order": false, "rders": false, "o|orders": true, "o.*?": true, `\Qorders`: true, "(^a.*)|(^o.*)": true} {
		if matches, err := CompilePattern(pattern); err != nil || matches("orders") != want {
			t.Errorf("%q does not give %t: %v", pattern, want, err)
		}
	}
	for _, pattern := range []string{"a)|(b", "(?=a)", "(abcde){1000}", strings.Repeat("a", maxPatternSize+1)} {
		_, err := CompilePattern(pattern)
		expectRejection(t, err, InvalidRegularExpression, "pattern")
	}
}

func TestNewMatchIsDividedAmongMembersWithSamePatternAndIdentity(t *testing.T) {
	f := stable(t)
	join := func(id, identity, pattern string) *beater {
		b := f.beater(id)
		b.Identity, b.Named, b.Pattern = identity, []string{}, &pattern
		b.beat(0).Pattern = nil
		return b
	}
	a, b := join("a", "shop", "o.*"), join("b", "shop", "o.*")
	otherIdentity, otherPattern := join("c", "guest", "o.*"), join("d", "shop", "x.*")
	f.expect(f.Match(f.now, a.Caller, "o.*", []string{"orders"}, a.topics), nil)
	a.gets("5 [0 2]")
	f.failOver()
	b.gets("5 [1 3]")
	otherIdentity.gets("5")
	otherPattern.gets("5")
	f.expect(f.Match(f.now, b.Caller, "o.*", []string{"orders"}, b.topics), nil)
	b.gets("5 [1 3]")
}
