package httpfront

import (
	"fmt"
	"strings"
	"testing"
)

func TestQueueIsInspectedPausedAndPurgedOverHTTP(t *testing.T) {
	s := open(t)
	const queue, group = "/v1/topics/log/queues/q", "/v1/topics/log/groups/g"
	expect := func(want, method, path, body string, headers ...string) {
		t.Helper()
		if got := s.must(method, path, body, headers...).text; !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s %s = %s, want %s", method, path, got, want)
		}
	}
	for i := range 3 {
		s.must("POST", "/v1/topics/log/records", fmt.Sprint(i))
	}
	jobs := s.must("POST", queue+"/claim?max=2&consumer=w1", "").objects(t)
	s.must("POST", queue+"/settle", fmt.Sprintf(`{"reject":[%q],"reason":"<b>"}`, jobs[0]["receipt"]))
	expect(`","count":1,`, "GET", queue+"/dead/reasons", "")
	expect(`"consumer":"w1","type":"record"`, "GET", queue+"/records?state=leased", "")
	expect("", "GET", queue+"/records?state=delayed", "")
	expect("", "POST", queue+"/pause", "")
	expect(`"paused":true,"consumers":[{"name":"w1","in_flight":1,`, "GET", queue, "")
	expect("", "POST", queue+"/claim", "")
	expect(`{"skipped":2,"repeated":0,"leased":1}`, "POST", queue+"/purge?dry-run", "")
	expect(`{"skipped":2,"repeated":0,"leased":1}`, "POST", queue+"/purge", "", "Idempotency-Key", "k")
	s.must("POST", "/v1/topics/log/records", "after")
	expect(`{"skipped":2,"repeated":0,"leased":1}`, "POST", queue+"/purge", "", "Idempotency-Key", "k")
	expect("", "POST", queue+"/resume", "")
	expect(`"value":"after"`, "POST", queue+"/claim", "")
	expect(`{"settled":1}`, "POST", queue+"/dead/discard", `{"reason":"<b>"}`)

	const created = `{"skipped":4,"repeated":0,"leased":0,"created":true}`
	expect(created, "POST", queue+"2/reset?dry-run", `{"to":"end"}`)
	s.expectProblem(404, "reader_not_found", "POST", queue+"2/purge?dry-run", "")
	expect(created, "POST", queue+"2/reset", `{"to":"end"}`)
	expect(created, "POST", group+"/reset?dry-run", `{"to":"end"}`)
	s.must("POST", group+"/reset", `{"to":"end"}`)
	expect(`{"skipped":0,"repeated":4,"leased":0}`, "POST", group+"/reset?dry-run", `{"to":"start"}`)
	expect(`{"readers":[{"topic":"log","kind":"group","name":"g","lag_records":0,"lag_seconds":0}],"cursor":"`, "GET", "/v1/readers?max=1", "")
	s.must("POST", group+"/pause", "")
	s.must("POST", "/v1/topics/log/records", "last")
	if values, _ := s.must("POST", group+"/next", "").values(t); len(values) > 0 {
		t.Errorf("a member of a paused group read %q", values)
	}

	s.expectProblem(400, "invalid_argument", "POST", queue+"/dead/discard", `{"reason":"","all":true}`)
	s.expectProblem(400, "invalid_argument", "POST", queue+"/dead/discard", `{}`)
	s.expectProblem(400, "invalid_argument", "POST", queue+"/purge", `{"dry-run":true}`)
	s.expectProblem(400, "invalid_argument", "POST", queue+"/dead/discard", `{"all":true,"from":"x"}`)
	s.expectProblem(400, "invalid_argument", "GET", queue+"/records?state=leased&from=x", "")
	s.expectProblem(400, "invalid_argument", "GET", "/v1/readers?from=AAAA", "")
	s.expectProblem(400, "invalid_argument", "POST", queue+"/claim?consumer=%00", "")
}
