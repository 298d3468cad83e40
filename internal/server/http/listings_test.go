package httpfront

import (
	"fmt"
	"strings"
	"testing"
)

func TestJobsAndDeadLettersAreListedOverHTTP(t *testing.T) {
	s := open(t)
	const queue = "/v1/topics/log/queues/q"
	for _, value := range []string{"a", "b", "c", "d"} {
		s.must("POST", "/v1/topics/log/records", value)
	}
	var jobs []map[string]any
	for range 3 {
		jobs = append(jobs, s.must("POST", queue+"/claim?wait=20s&lease=1h", "").objects(t)[0])
	}
	s.must("POST", queue+"/settle", fmt.Sprintf(`{"nack":[%q],"delay":"1h"}`, jobs[2]["receipt"]))
	for _, i := range []int{1, 0} {
		s.must("POST", queue+"/settle", fmt.Sprintf(`{"reject":[%q],"reason":"Reason %d"}`, jobs[i]["receipt"], i))
		s.must("GET", queue+"/dead", "") // waits for the letter
	}
	for path, want := range map[string]string{
		"/jobs?state=ready": "d", "/jobs?state=retrying": "c", "/jobs?state=delayed": "", "/jobs?state=blocked": "", "/records?state=delayed": "c",
		"/dead?": "ab", "/dead?order=oldest": "ba", "/dead?order=newest&since=1h": "ab", "/dead?search=N+1": "b", "/dead?until=2001-01-01": "",
	} {
		var got strings.Builder
		for from := ""; ; {
			lines := s.must("GET", queue+path+"&max=1&from="+from, "").objects(t)
			from = ""
			for _, line := range lines {
				if line["type"] == "cursor" {
					from = line["cursor"].(string)
				} else {
					got.WriteString(line["value"].(string))
				}
			}
			if from == "" {
				break
			}
		}
		if got.String() != want {
			t.Errorf("%s lists %q, want %q", path, got.String(), want)
		}
	}
	letter := s.must("GET", queue+"/dead", "").objects(t)[0]
	for _, path := range []string{queue + "/jobs/", "/v1/topics/log/records/"} {
		if got := s.must("GET", path+letter["id"].(string), "").text; !strings.Contains(got, jobs[0]["id"].(string)) {
			t.Errorf("%s with the letter's ID returns %s", path, got)
		}
	}
	s.must("POST", queue+"/dead/discard", fmt.Sprintf(`{"ids":[%q]}`, jobs[0]["id"]))
	for _, path := range []string{"/jobs", "/jobs?state=READY", "/jobs?state=unspecified", "/dead?order=new", "/dead?since=soon", "/dead?order=newest&from=x"} {
		s.expectProblem(400, "invalid_argument", "GET", queue+path, "")
	}
}
