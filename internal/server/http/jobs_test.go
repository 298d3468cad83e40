package httpfront

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestJobIsControlledByIDOfItsAppend(t *testing.T) {
	s := open(t)
	const mail = "/v1/topics/log/queues/mail"
	s.must("PATCH", mail, "{}")
	job := mail + "/jobs/" + s.must("POST", "/v1/topics/log/records?ids=true&delay=1h", "order").objects(t)[0]["id"].(string)
	wantState := func(method, path, state string) {
		t.Helper()
		if got := s.must(method, path, "").objects(t)[0]; got["state"] != state || (got["due"] != nil) != (state == "delayed") {
			t.Errorf("%s %s = %v, want the state %s", method, path, got, state)
		}
	}
	wantState("GET", job, "delayed")
	wantState("POST", job+"/run", "waiting")
	receipt := s.must("POST", mail+"/claim?wait=20s", "").objects(t)[0]["receipt"]
	s.expectProblem(400, "invalid_argument", "POST", mail+"/settle", fmt.Sprintf(`{"snooze":[%q]}`, receipt))
	s.must("POST", mail+"/settle", fmt.Sprintf(`{"snooze":[%q],"delay":"1h"}`, receipt))
	wantState("GET", job, "delayed")
	wantState("POST", job+"/cancel", "done")
	if got := s.do("POST", job+"/run", "").objects(t)[0]; got["code"] != "condition_failed" || got["reason"] != "job_done" {
		t.Errorf("running a canceled job: %v", got)
	}
	s.expectProblem(400, "invalid_argument", "POST", mail+"/jobs/x/cancel", "")
}

// The retry has more lines, so its batches are partial duplicates. The topic has two ranges.
func TestRetriedUploadReturnsOriginalIDs(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/split", "")
	upload := func(lines int) []any {
		var body strings.Builder
		for i := range lines {
			fmt.Fprintf(&body, `{"key":"k%d","value":"%d"}`+"\n", i, i)
		}
		reply := s.must("POST", "/v1/topics/log/records?ids=true", body.String(), "Content-Type", linesType, "Idempotency-Key", "u1")
		return reply.objects(t)[0]["ids"].([]any)
	}
	first, second := upload(9000), upload(9100)
	if len(second) != 9100 || !reflect.DeepEqual(first, second[:9000]) {
		t.Fatalf("the retry returned other IDs: %d and %d", len(first), len(second))
	}
	for i := 0; i < len(second); i += 433 {
		if got := s.must("GET", fmt.Sprint("/v1/topics/log/records/", second[i]), "").objects(t)[0]; got["value"] != fmt.Sprint(i) {
			t.Errorf("the ID of line %d belongs to %v", i+1, got)
		}
	}
}

// The first attempt drops the second line, so only the other two have their sequence numbers in the log.
func TestRetriedBatchWithDroppedMessageReturnsAllIDs(t *testing.T) {
	s := open(t)
	const line = `{"value":"v","headers":{"quire-message-id":"m"}}` + "\n"
	upload := func() any {
		return s.must("POST", "/v1/topics/log/records?ids=true", line+line+`{"value":"w"}`, "Content-Type", linesType, "Idempotency-Key", "u1").objects(t)[0]["ids"]
	}
	if first, second := upload().([]any), upload(); first[0] != first[1] || first[0] == first[2] || !reflect.DeepEqual(first, second) {
		t.Errorf("the attempts returned %v and %v", first, second)
	}
}

func TestFailedUploadReturnsIDsOfStoredRecords(t *testing.T) {
	s := open(t)
	for _, c := range []struct {
		body, code     string
		status, stored int
	}{
		{numberedLines(10_001), "batch_too_large", 413, 10_000},
		{numberedLines(2) + "{", "invalid_argument", 400, 2},
	} {
		p := s.expectProblem(c.status, c.code, "POST", "/v1/topics/log/records?ids=true", c.body, "Content-Type", linesType)
		ids, _ := p["ids"].([]any)
		if p["records"] != float64(c.stored) || len(ids) != c.stored {
			t.Fatalf("%s: %v records and %d IDs, want %d", c.code, p["records"], len(ids), c.stored)
		}
	}
}

func TestAppendReportsDuplicates(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/split", "")
	lines := func(ids ...int) (body string) {
		for _, id := range ids {
			body += fmt.Sprintf(`{"key":"k%d","value":"v","headers":{"quire-message-id":"m"}}`+"\n", id)
		}
		return body
	}
	const records = "/v1/topics/log/records"
	for _, c := range []struct {
		query, body, key, want string
	}{
		{"?ids=true", lines(1, 2, 3), "", "[false false false]"},
		{"?ids=true", lines(4, 3, 5, 1, 5), "", "[false true false true true]"},
		{"", lines(6, 1, 2), "", "<nil>"},
		{"", lines(7, 8), "u", "<nil>"},
		{"", lines(7, 8, 9, 10, 11), "u", "<nil>"},
		{"?ids=true", lines(12, 13), "v", "[false false]"},
		{"?ids=true", lines(12, 13, 14, 1), "v", "[true true false true]"},
	} {
		got := s.must("POST", records+c.query, c.body, "Content-Type", linesType, "Idempotency-Key", c.key).objects(t)[0]
		if text := fmt.Sprint(got["duplicate"]); text != c.want {
			t.Errorf("upload of\n%s: got %s, want %s", c.body, text, c.want)
		}
	}
	for _, want := range []any{nil, true} {
		if got := s.must("POST", records, "v", "Idempotency-Key", "one").objects(t)[0]; got["duplicate"] != want {
			t.Errorf("append = %v, want duplicate to be %v", got, want)
		}
	}
}

func TestCommitCanNackJob(t *testing.T) {
	s := open(t)
	const mail = "/v1/topics/log/queues/mail"
	s.must("PATCH", mail, `{"settings":{"max_attempts":"1"}}`)
	s.must("PUT", "/v1/topics/failures", "")
	s.must("POST", "/v1/topics/log/records", "order")
	job := s.must("POST", mail+"/claim?wait=20s", "").objects(t)[0]
	if job["max_attempts"] != 1.0 || job["last_attempt"] != true {
		t.Errorf("claimed %v, want the last of 1 attempts", job)
	}
	body := func(fields string) string {
		return strings.ReplaceAll(`{`+fields+`,"effects":[{"append":"failures","value":"failed"}]}`, "[R]", fmt.Sprintf("[%q]", job["receipt"]))
	}
	for _, fields := range []string{`"ack":[R],"nack":[R]`, `"ack":[R],"reason":"x"`, `"snooze":[R]`, `"nack":[R],"delay":"soon"`, `"nack":[]`} {
		s.expectProblem(400, "invalid_argument", "POST", mail+"/commit", body(fields))
	}
	// The reason ends with half of a character, as it does if a client has cut it.
	for _, repeated := range []bool{false, true} {
		if got := s.must("POST", mail+"/commit", body(`"nack":[R],"default_delay":"1s","reason":"broken \ud83d"`)).objects(t)[0]; got["repeated"] != repeated {
			t.Errorf("commit = %v, want repeated to be %v", got, repeated)
		}
	}
	if got := s.must("GET", fmt.Sprint(mail, "/jobs/", job["id"]), "").objects(t)[0]; got["state"] != "dead" || got["reason"] != "broken \ufffd" {
		t.Errorf("the job is %v", got)
	}
	if got := s.must("GET", "/v1/topics/failures/records?last=5", "").text; strings.Count(got, `"failed"`) != 1 {
		t.Errorf("the effects are %s", got)
	}
}
