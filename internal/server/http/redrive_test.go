package httpfront

import (
	"fmt"
	"testing"
)

func TestRedriveReachesGroupsOnlyOnRequest(t *testing.T) {
	s := open(t)
	const mail = "/v1/topics/log/queues/mail"
	s.must("POST", "/v1/topics/log/records", "order")
	member := testMember{s: s}
	member.next("")
	for want, body := range []string{`{"all":true}`, `{"all":true,"all_readers":true}`} {
		job := s.must("POST", mail+"/claim?wait=20s", "").objects(t)[0]
		s.must("POST", mail+"/settle", fmt.Sprintf(`{"reject":[%q]}`, job["receipt"]))
		s.must("POST", mail+"/dead/redrive", body)
		if got := member.next(`,"wait":"0s"`); len(got) != want {
			t.Errorf("after a redrive with %s, the group receives %q", body, got)
		}
	}
	s.expectProblem(400, "invalid_argument", "POST", mail+"/dead/discard", `{"all":true,"all_readers":true}`)
}
