package httpfront

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestQueueDecidesRetryDelayOverHTTP(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/records", "job")
	for i, c := range []struct {
		settings, delays  string
		shortest, longest time.Duration
	}{
		{`{"max_attempts":5}`, `"default_delay":"5h"`, 5 * time.Hour, 6 * time.Hour},
		{`{"max_backoff":"6h"}`, `"default_delay":"50h"`, 5 * time.Hour, 6 * time.Hour},
		{`{"backoff":"50m","max_backoff":"2d"}`, `"default_delay":"5h"`, 50 * time.Minute, time.Hour},
		{`{"backoff":"50m"}`, `"delay":"5h"`, 5 * time.Hour, 5 * time.Hour},
	} {
		queue := fmt.Sprint("/v1/topics/log/queues/q", i)
		s.must("PATCH", queue, `{"settings":`+c.settings+`}`)
		job := s.must("POST", queue+"/claim?wait=1m&lease=10m", "").objects(t)[0]
		before := time.Now().Add(-time.Second)
		s.must("POST", queue+"/settle", fmt.Sprintf(`{"nack":[%q],%s}`, job["receipt"], c.delays))
		var status struct{ Due time.Time }
		if err := json.Unmarshal([]byte(s.must("GET", fmt.Sprint(queue, "/jobs/", job["id"]), "").text), &status); err != nil {
			t.Fatal(err)
		}
		if status.Due.Sub(before) < c.shortest || time.Until(status.Due) > c.longest+time.Second {
			t.Errorf("with %s and %s, the retry is due in %v, want %v to %v", c.settings, c.delays, time.Until(status.Due), c.shortest, c.longest)
		}
	}
	s.expectProblem(400, "invalid_argument", "PATCH", "/v1/topics/log/queues/q1", `{"settings":{"max_backoff":"31d"}}`)
	s.expectProblem(400, "invalid_argument", "PATCH", "/v1/topics/log/queues/q2", `{"settings":{"max_backoff":"1m"}}`)
	s.expectProblem(400, "invalid_argument", "POST", "/v1/topics/log/queues/q1/settle", `{"nack":["r"],"default_delay":"-1s"}`)
}

func TestErrorsOfRetryAreShownOverHTTP(t *testing.T) {
	s := open(t)
	const queue = "/v1/topics/log/queues/q"
	s.must("POST", "/v1/topics/log/records", "job")
	job := s.must("POST", queue+"/claim?wait=1m&lease=10m&consumer=w1", "").objects(t)[0]
	s.must("POST", queue+"/settle", fmt.Sprintf(`{"nack":[%q],"delay":"1h","reason":"\u001b[2J%s"}`, job["receipt"], strings.Repeat("x", 2000)))
	reason := `"reason":"\u001b[2J` + strings.Repeat("x", 1017) + `…"`
	for path, want := range map[string]string{
		fmt.Sprint(queue, "/jobs/", job["id"]): `"consumer":"w1",` + reason + `}]`,
		queue + "/records?state=delayed":       `"consumer":"w1",` + reason + `}]`,
		queue + "/retries/reasons":             reason + `,"count":1,`,
		"/v1/topics/log/why?queue=q":           `the last error of each retrying job is \"\\x1b[2Jxxx`,
	} {
		if got := s.must("GET", path, "").text; !strings.Contains(got, want) {
			t.Errorf("GET %s = %s, want %s", path, got, want)
		}
	}
	if got := s.must("GET", queue+"/jobs?state=retrying&reason=", "").text; got != "" {
		t.Errorf("the jobs without a reason are %s", got)
	}
}
