package httpfront

import (
	"fmt"
	"strings"
	"testing"
)

func TestMissedJobsAreListedUntilCleared(t *testing.T) {
	s := open(t)
	const mail = "/v1/topics/log/queues/mail"
	s.expectProblem(404, "reader_not_found", "PATCH", mail, `{"clear_missed":true}`)
	s.must("PATCH", mail, `{"settings":{}}`)
	s.must("POST", "/v1/topics/log/records", "job")
	plan := s.must("POST", "/v1/topics/log/trim?dry-run", `{"before":"end"}`).objects(t)[0]
	s.must("POST", "/v1/topics/log/trim", fmt.Sprintf(`{"before":%q}`, plan["before"]))
	for _, want := range []bool{true, false} {
		readers, why := s.must("GET", "/v1/readers", "").text, s.must("GET", "/v1/topics/log/why?queue=mail", "").text
		if strings.Contains(readers, `"missed":1`) != want || strings.Contains(why, `"severity":"critical"`) != want {
			t.Errorf("the readers are %s and the diagnosis is %s, want a problem: %t", readers, why, want)
		}
		s.must("PATCH", mail, `{"clear_missed":true}`)
	}
}
