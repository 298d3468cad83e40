package httpfront

import (
	"strings"
	"testing"
)

func TestIndexedLogIsWrittenAndWatchedByKey(t *testing.T) {
	s := open(t)
	const keys, records = "/v1/topics/accounts/keys", "/v1/topics/accounts/records"
	s.must("PUT", keys+"/ada", "opened", "If-None-Match", "*")
	l := s.listen(keys + "?retained")
	expect := func(want ...string) {
		t.Helper()
		for _, w := range want {
			if e, ok := l.next(); !ok || !strings.Contains(e.data, w) {
				t.Fatalf("%+v, want %s", e, w)
			}
		}
	}
	expect("resync-begin", `"key":"ada","value":"opened"`, "resync-end")
	s.must("POST", records, "a record without a key")
	s.must("DELETE", keys+"/ada", "")
	expect(`"type":"deleted","key":"ada"`)

	s.expectProblem(404, "key_not_found", "GET", keys+"/ada", "")
	s.expectProblem(412, "condition_failed", "POST", records+"?key=ada", "x", "If-Match", "*")
	s.expectProblem(412, "condition_failed", "POST", records+"?key=ada", "x", "If-None-Match", "*")
	s.must("POST", records+"?key=ada", "reopened", "If-None-Match", `"vAQA"`)
	expect(`"key":"ada","value":"reopened"`)
	s.must("DELETE", keys+"/ada", "")
	s.must("PUT", keys+"/ada", "again", "If-None-Match", `"vAQA"`)
}
