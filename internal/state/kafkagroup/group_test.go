package kafkagroup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// fixture is a group with a clock.
type fixture struct {
	*State
	t   *testing.T
	now Time
}

func request(id string, arrival Arrival) JoinRequest {
	return JoinRequest{Arrival: arrival, ProtocolType: ConsumerProtocol, Profile: Profile{
		ID: id, SessionTimeout: 10 * time.Second, RebalanceTimeout: time.Minute, Protocols: []Protocol{{"range", []byte("in")}}, Topics: []string{"orders"},
	}}
}

func static(id, instance string) JoinRequest {
	r := request(id, Direct)
	r.Instance = instance
	return r
}

// stable returns a group in generation 1, in which each member's assignment is its ID.
func stable(t *testing.T, members ...JoinRequest) *fixture {
	f := &fixture{t: t, now: Time{Cluster: 1_700_000_000_000_000}}
	f.State = New(f.now)
	plan := map[string][]byte{}
	for _, r := range members {
		f.join(r, nil)
		plan[r.ID] = []byte(r.ID)
	}
	if f.pass(gatherDelay); len(members) > 0 {
		_, _, err := f.Sync(f.now, SyncRequest{Caller: f.as(members[0].ID), Assignments: plan})
		f.expect(err, nil)
	}
	return f
}

func (f *fixture) as(id string) Caller { return Caller{Member: id, Generation: f.Generation()} }

func (f *fixture) pass(d time.Duration) {
	f.now = Time{f.now.Elapsed + d, f.now.Cluster.Add(d)}
	f.Expire(f.now)
}

func (f *fixture) expect(got, want error) {
	f.t.Helper()
	if !errors.Is(got, want) {
		f.t.Fatalf("got error %v, want %v", got, want)
	}
}

func (f *fixture) expectPhase(phase Phase, members int) {
	f.t.Helper()
	if f.Phase() != phase || len(f.Members()) != members {
		f.t.Fatalf("the group is %v with %d members, want %v with %d", f.Phase(), len(f.Members()), phase, members)
	}
}

func (f *fixture) join(r JoinRequest, want error) *Joined {
	f.t.Helper()
	j, err := f.Join(f.now, r)
	f.expect(err, want)
	return j
}

var (
	orders, other = ident.TopicID{1}, ident.TopicID{2}
	outside       = Caller{Generation: -1}
)

func at(offset int64) []TopicOffsets {
	return []TopicOffsets{{ID: orders, Name: "orders", Offsets: []Offset{{Offset: offset}}}}
}

func (f *fixture) expectOffset(want int64) {
	f.t.Helper()
	if o, _ := f.OffsetsOf(orders).Find(0); o.Offset != want {
		f.t.Fatalf("the offset is %d, want %d", o.Offset, want)
	}
}

func TestFencedMemberCommitsNothing(t *testing.T) {
	f := stable(t, request("a", Direct), request("b", Direct), static("s1", "s"))
	old := f.as("a")
	f.expect(f.Commit(f.now, old, Stamp{}, at(1)), nil)
	f.expect(f.Commit(f.now, outside, Stamp{}, at(9)), ErrUnknownMember)
	f.expect(f.Commit(f.now, Caller{Member: "a", Identity: "other", Generation: 1}, Stamp{}, at(9)), ErrUnknownMember)
	f.join(static("s2", "s"), nil)
	f.expect(f.Commit(f.now, Caller{Member: "s1", Instance: "s", Generation: 1}, Stamp{}, at(9)), ErrFencedInstance)
	f.expect(f.Leave(f.now, "b", ""), nil)
	f.expect(f.Commit(f.now, f.as("b"), Stamp{}, at(9)), ErrUnknownMember)
	f.expect(f.Commit(f.now, old, Stamp{}, at(2)), nil) // members commit before they join again
	f.join(request("a", Known), nil)
	f.join(request("s2", Known), nil)
	f.expect(f.Commit(f.now, f.as("a"), Stamp{}, at(9)), ErrRebalancing)
	_, _, err := f.Sync(f.now, SyncRequest{Caller: f.as("a")})
	f.expect(err, nil)
	f.expect(f.Commit(f.now, old, Stamp{}, at(9)), ErrIllegalGeneration)
	f.expectOffset(2)
}

func TestLateCommitDoesNotRewind(t *testing.T) {
	for _, f := range []*fixture{stable(t), stable(t, request("a", Direct))} {
		c := outside
		if f.Phase() != Empty {
			c = f.as("a")
		}
		old, newer := f.now.Cluster-20, f.now.Cluster-10 // two connections
		f.expect(f.Commit(f.now, c, Stamp{newer, 2}, at(50)), nil)
		var err error
		f.State, err = Load(f.Append(nil), f.now)
		f.expect(err, nil)
		f.expect(f.Commit(f.now, c, Stamp{old, 7}, at(40)), ErrOvertaken)
		f.expect(f.Commit(f.now, c, Stamp{newer, 1}, at(45)), ErrOvertaken)
		f.expectOffset(50)
		f.expect(f.Commit(f.now, c, Stamp{newer, 3}, at(5)), nil)
		f.expectOffset(5)

		// The client gives up on the newer connection, and returns to the old one.
		f.expect(f.Commit(f.now, c, Stamp{old, 8}, at(60)), nil)
		f.expect(f.Commit(f.now, c, Stamp{newer, 4}, at(55)), ErrOvertaken)
		f.expectOffset(60)
		f.pass(time.Second)
		f.expect(f.Commit(f.now, c, Stamp{f.now.Cluster, 1}, at(7)), nil)
		f.expectOffset(7)
	}
}

func TestStalledMemberCannotHoldUpRebalance(t *testing.T) {
	f := stable(t, request("a", Direct), request("b", Direct))
	f.join(request("c", Direct), nil)
	for range 12 { // a sends heartbeats and never joins
		f.expectPhase(PreparingRebalance, 3)
		f.expect(f.Heartbeat(f.now, f.as("a")), ErrRebalancing)
		f.join(request("b", Known), nil)
		f.join(request("c", Known), nil)
		f.pass(5 * time.Second)
	}
	for range 12 { // the new leader never syncs
		f.expectPhase(CompletingRebalance, 2)
		f.expect(f.Heartbeat(f.now, f.as("b")), nil)
		f.expect(f.Heartbeat(f.now, f.as("c")), nil)
		f.pass(5 * time.Second)
	}
	if j := f.join(request("c", Known), nil); j == nil || j.Leader != "c" || len(j.Members) != 1 {
		t.Fatalf("the last member got %+v", j)
	}
	f.pass(10 * time.Second)
	f.expectPhase(Empty, 0)
}

func TestStaticMemberRestartsWithoutRebalance(t *testing.T) {
	f := stable(t, static("a1", "a"), static("b1", "b"))
	restarted := static("a2", "a")
	restarted.Protocols = []Protocol{{"range", []byte("owns nothing")}}
	if j := f.join(restarted, nil); j.Generation != 1 || j.Leader == "a2" || j.Members != nil {
		t.Fatalf("the restarted leader got %+v", j)
	}
	if got, _, err := f.Sync(f.now, SyncRequest{Caller: f.as("a2")}); string(got) != "a1" {
		t.Fatalf("it got the assignment %q, %v", got, err)
	}
	earlier := static("a1", "a")
	earlier.Arrival = Known
	f.join(earlier, ErrFencedInstance)
	f.expectPhase(Stable, 2)

	changed := static("b2", "b")
	changed.Topics = []string{"orders", "refunds"}
	f.join(changed, nil)
	f.expectPhase(PreparingRebalance, 2)
	f.expect(f.Leave(f.now, "a1", "a"), ErrFencedInstance)
	f.expect(f.Leave(f.now, "", "a"), nil)
	f.expectPhase(CompletingRebalance, 1)
}

func TestInvitationExpiresWithoutRebalance(t *testing.T) {
	f := stable(t, request("a", Direct))
	f.join(request("b", Invited), ErrMemberIDRequired)
	f.pass(5 * time.Second)
	f.expect(f.Heartbeat(f.now, f.as("a")), nil)
	f.pass(5 * time.Second)
	f.join(request("b", Known), ErrUnknownMember)
	f.expectPhase(Stable, 1)
}

func TestMembersChooseCommonStrategy(t *testing.T) {
	with := func(id string, names ...string) JoinRequest {
		r := request(id, Direct)
		r.Protocols = nil
		for _, name := range names {
			r.Protocols = append(r.Protocols, Protocol{Name: name})
		}
		return r
	}
	f := stable(t, with("a", "own", "range", "sticky"), with("b", "sticky", "range"), with("c", "sticky", "range"))
	if _, name := f.Protocol(); name != "sticky" {
		t.Errorf("the group chose %q", name)
	}
	_, err := f.Join(f.now, with("d", "own"))
	expectRejection(t, err, InconsistentGroupProtocol, "partition.assignment.strategy")
	f.expectPhase(Stable, 3)
}

func expectRejection(t *testing.T, err error, code Code, reason string) {
	t.Helper()
	if r, _ := errors.AsType[Rejection](err); r.Code != code || !strings.Contains(r.Reason, reason) {
		t.Errorf("got %v, want code %d with %q", err, code, reason)
	}
}

func TestLimitsAreExplained(t *testing.T) {
	f := stable(t, request("a", Direct))
	r := request("b", Direct)
	r.SessionTimeout = time.Millisecond
	_, err := f.Join(f.now, r)
	expectRejection(t, err, InvalidSessionTimeout, "session.timeout.ms")

	r = request("b", Direct)
	r.Protocols = []Protocol{{"range", make([]byte, MaxMemberBytes-100)}}
	_, err = f.Join(f.now, r)
	expectRejection(t, err, GroupMaxSizeReached, "subscriptions")

	large := at(1)
	for p := range int32(MaxOffsetBytes / MaxOffsetMetadata) {
		large[0].Offsets = append(large[0].Offsets, Offset{p + 1, 1, strings.Repeat("x", MaxOffsetMetadata)})
	}
	expectRejection(t, f.Commit(f.now, f.as("a"), Stamp{}, large), InvalidCommitOffsetSize, "offsets of a group")
	f.expectOffset(0)

	for i := range MaxMembers - 1 {
		f.join(request(fmt.Sprint(i), Invited), ErrMemberIDRequired)
	}
	_, err = f.Join(f.now, request("b", Direct))
	expectRejection(t, err, GroupMaxSizeReached, "2000 members")
	f.join(request("0", Known), nil)

	f.join(request("a", Known), nil)
	_, _, err = f.Sync(f.now, SyncRequest{Caller: f.as("a"), Assignments: map[string][]byte{"0": make([]byte, MaxAssignmentBytes+1)}})
	expectRejection(t, err, MessageTooLarge, "assignments")
	f.expectPhase(PreparingRebalance, 1)
}

func TestOffsetsExpireOnlyWithoutSubscribers(t *testing.T) {
	none := func(ident.TopicID) bool { return false }
	f := stable(t, request("a", Direct))
	f.expect(f.Commit(f.now, f.as("a"), Stamp{}, append(at(3), TopicOffsets{ID: other, Name: "other", Offsets: []Offset{{}}})), nil)
	f.expect(f.DeleteOffsets(&at(0)[0]), ErrSubscribed)
	f.now.Cluster = f.now.Cluster.Add(OffsetRetention)
	if !f.Prune(f.now, none) || len(f.Offsets()) != 1 {
		t.Fatalf("the group has %+v, want only its subscription", f.Offsets())
	}
	f.expect(f.Leave(f.now, "a", ""), nil)
	if f.pass(OffsetRetention - time.Second); f.Prune(f.now, none) || f.IsUnused(f.now) {
		t.Fatal("the retention did not start when the member left")
	}
	f.EndSessions(f.now)
	if f.pass(OffsetRetention - time.Second); f.Prune(f.now, none) {
		t.Fatal("the retention did not start again after a restore")
	}
	if f.pass(time.Second); !f.Prune(f.now, none) || !f.IsUnused(f.now) {
		t.Fatal("the group has not expired")
	}
}
