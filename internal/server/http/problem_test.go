package httpfront

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func TestFencedMemberIsNotToldToRetry(t *testing.T) {
	s := open(t)
	member := &testMember{s: s}
	member.next("")
	body := fmt.Sprintf(`{"done":%q}`, member.done)
	s.must("POST", auditGroup+"/leave", body)
	if p := s.expectProblem(409, "member_fenced", "POST", auditGroup+"/next", body); p["again"] != false {
		t.Errorf("problem is %v", p)
	}
}

func TestLeaseOfEarlierCoordinatorIsNotToldToRetry(t *testing.T) {
	s := open(t)
	const queue = "/v1/topics/log/queues/mail"
	s.appendKeyed(2)
	jobs := s.must("POST", queue+"/claim?max=2&wait=10s", "").objects(t)
	receipt := jobs[0]["receipt"].(string)
	s.must("POST", queue+"/settle", fmt.Sprintf(`{"ack":[%q]}`, receipt))
	earlier := "rAAAAAAAA" + receipt[9:] // a receipt starts with the identity of its coordinator

	p := s.expectProblem(504, "unknown_outcome", "POST", queue+"/settle", fmt.Sprintf(`{"ack":[%q],"nack":[%q]}`, earlier, jobs[1]["receipt"]))
	if p["again"] != false || p["outcome"] != "unknown" || p["settled"] != 1.0 {
		t.Errorf("problem is %v, want no retry, an unknown outcome and the nack settled", p)
	}
}

func TestPermanentLimitHasNoRetryAfter(t *testing.T) {
	for _, err := range []*status.Error{status.New(status.LimitReached, "busy"), status.NewPermanent(status.LimitReached, "full")} {
		w := httptest.NewRecorder()
		writeError(w, httptest.NewRequest("PUT", "/v1/topics/t", nil), err)
		again, retryAfter := strings.Contains(w.Body.String(), `"again":true`), w.Header().Get("Retry-After") != ""
		if again == err.Permanent || retryAfter == err.Permanent {
			t.Errorf("%v: Retry-After %v, body %s", err, retryAfter, w.Body)
		}
	}
}

func TestSpecificHintIsNotGivenToOtherErrorsOfItsCode(t *testing.T) {
	for _, specific := range []*status.Error{api.ErrReadScope, api.ErrMemberToken} {
		general := status.Lookup(specific.Code).Remedy()
		if _, p := problem(status.New(specific.Code, "another reason"), &httpError{}); p["hint"] != general {
			t.Errorf("hint for %s is %q, want %q", specific.Code, p["hint"], general)
		}
		if _, p := problem(fmt.Errorf("wrapped: %w", specific), &httpError{}); p["hint"] == general {
			t.Errorf("%q has only the general hint", specific)
		}
	}
}
