package httpfront

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/format/view"
)

const auditGroup = "/v1/topics/log/groups/audit"

// appendKeyed appends the values 0 to n-1, each with a key of its own.
func (s *site) appendKeyed(n int) {
	s.t.Helper()
	for i := range n {
		s.must("POST", fmt.Sprint("/v1/topics/log/records?key=k", i), fmt.Sprint(i))
	}
}

func (s *site) auditInfo() (info view.Group) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.must("GET", auditGroup, "").text), &info); err != nil {
		s.t.Fatal(err)
	}
	return info
}

func TestLateNextTakesNothingFromMember(t *testing.T) {
	for _, name := range []string{"with commit", "without commit", "join"} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			member := &testMember{s: s}
			_, member.done = s.must("POST", auditGroup+"/next", "{}", "Idempotency-Key", "j").values(t)
			late := &testMember{s: s, done: member.done}
			s.appendKeyed(30)
			member.next(`,"max":1`)
			if name == "with commit" {
				late.done = member.done
			}
			member.next(`,"max":1`)
			if got := member.next(""); len(got) != 28 {
				t.Fatalf("member holds %q", got)
			}
			other := &testMember{s: s}
			other.next("") // the first member must now release keys, but only at its own next request

			if name == "join" {
				s.must("POST", auditGroup+"/next", "{}", "Idempotency-Key", "j")
			} else if got := late.next(""); len(got) > 0 {
				t.Errorf("late duplicate returned %q", got)
			}

			if got := other.next(""); len(got) > 0 {
				t.Errorf("other member got %q, which the first one is processing", got)
			}
			member.next("")
			if info := s.auditInfo(); len(info.Members) != 2 || info.Records != 0 {
				t.Errorf("group is %+v, want two members and no lag", info)
			}
		})
	}
}

func TestRetriedNextSurvivesRebalance(t *testing.T) {
	s := open(t)
	s.appendKeyed(30)
	member, other := &testMember{s: s}, &testMember{s: s}
	member.next(`,"max":2`)
	other.next("")
	retry := &testMember{s: s, done: member.done}
	lost := member.next("") // this request releases half of the keys
	rest := other.next("")
	other.next("")
	if got := retry.next(""); !slices.Equal(got, lost) || len(got)+len(rest) != 28 {
		t.Errorf("retry returned %q, want %q; other member got %q", got, lost, rest)
	}
}

func TestOldTokenResumesAtCommittedPosition(t *testing.T) {
	s := open(t)
	s.appendKeyed(3)
	member := &testMember{s: s}
	member.next(`,"max":1`)
	old := &testMember{s: s, done: member.done}
	member.next(`,"max":1`)
	member.next(`,"max":1`)
	if got := append(old.next(""), old.next("")...); !slices.Equal(got, []string{"2"}) {
		t.Errorf("old token led to %q, want only the uncommitted record", got)
	}
}

func TestRetriedJoinIsSameMember(t *testing.T) {
	s := open(t)
	s.appendKeyed(10)
	for range 2 {
		if got, _ := s.must("POST", auditGroup+"/next", "{}", "Idempotency-Key", "j").values(t); len(got) != 10 {
			t.Errorf("join returned %q", got)
		}
	}
	if info := s.auditInfo(); len(info.Members) != 1 {
		t.Errorf("group is %+v, want one member", info)
	}
}

func TestLeaveWithoutCommit(t *testing.T) {
	s := open(t)
	s.appendKeyed(2)
	member := &testMember{s: s}
	member.next("")
	s.must("POST", auditGroup+"/leave", fmt.Sprintf(`{"done":%q,"commit":false}`, member.done))
	if info := s.auditInfo(); len(info.Members) != 0 || info.Records != 2 {
		t.Errorf("group is %+v, want no members and a lag of 2", info)
	}
}

func TestHeartbeatCommitsNothing(t *testing.T) {
	s := open(t)
	s.appendKeyed(2)
	member := &testMember{s: s}
	member.next("")
	body := fmt.Sprintf(`{"done":%q}`, member.done)
	s.must("POST", auditGroup+"/heartbeat", body)
	if info := s.auditInfo(); len(info.Members) != 1 || info.Records != 2 {
		t.Errorf("group is %+v, want one member and a lag of 2", info)
	}
	s.must("POST", auditGroup+"/leave", body)
	s.expectProblem(409, "member_fenced", "POST", auditGroup+"/heartbeat", body)
}
