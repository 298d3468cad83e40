package httpfront

import (
	"fmt"
	"strings"
	"testing"
)

// column returns one field of each line that has it, separated by spaces.
func column(lines []map[string]any, field string) string {
	var out []string
	for _, line := range lines {
		if v, ok := line[field]; ok {
			out = append(out, fmt.Sprint(v))
		}
	}
	return strings.Join(out, " ")
}

func TestBrowseAndTrimRoutes(t *testing.T) {
	const topic, records = "/v1/topics/log", "/v1/topics/log/records"
	s := open(t)
	get := func(path string) []map[string]any { return s.must("GET", path, "").objects(t) }
	expect := func(path, field, want string) {
		t.Helper()
		if got := column(get(path), field); got != want {
			t.Errorf("GET %s: %s is %q, want %q", path, field, got, want)
		}
	}
	for i, v := range []string{"a", "b", "c", "d", "e"} {
		s.must("POST", fmt.Sprint(records, "?header=odd=", i%2), v)
	}
	all := get(records + "?last=5")
	c, oldest := all[2], fmt.Sprint(all[4]["cursor"])
	beforeC, idOfC := fmt.Sprint(c["cursor"]), fmt.Sprint(c["record_id"])
	expect(records+"?last=2", "value", "e d")
	expect(records+"?last=2", "remaining", "3")
	expect(records+"?last=9&header=odd=1", "value", "d b")
	expect(records+"?before="+beforeC, "value", "b a")
	expect(records+"?before="+beforeC, "at_start", "true")
	expect(records+"?to="+beforeC, "value", "a b")
	expect(records+"?to="+beforeC, "at_end", "true")
	expect(records+"?header=odd=0", "value", "a c e")
	expect(records+"?ids&max=1&from="+beforeC, "record_id", idOfC)
	expect(records+"/"+idOfC, "value", "c")
	expect(topic+"/histogram?steps=1", "counts", "[5]")
	if n := column(get(records+"?header=odd=2"), "scanned_bytes"); n == "" {
		t.Error("a filtered read does not report the bytes that it scanned")
	}
	for _, path := range []string{"?last=1&wait=1s", "?to=end&wait=1s", "?header=odd", "?last=0", "/nonsense"} {
		s.expectProblem(400, "invalid_argument", "GET", records+path, "")
	}
	s.expectProblem(400, "invalid_argument", "GET", records+"?to=end", "", "Accept", "text/event-stream")
	s.expectProblem(400, "invalid_argument", "GET", topic+"/histogram?steps=201", "")

	s.expectProblem(400, "invalid_argument", "POST", topic+"/trim", `{"before":"end"}`)
	preview := s.must("POST", topic+"/trim?dry-run", `{"before":"end"}`).objects(t)
	s.must("POST", records, "f")
	expect(records, "value", "a b c d e f")
	done := s.must("POST", topic+"/trim", fmt.Sprintf(`{"before":%q}`, column(preview, "before"))).objects(t)
	if got := column(append(preview, done...), "records"); got != "5 5" {
		t.Errorf("the preview and the trim counted %s records, want 5", got)
	}
	expect(records, "value", "f")
	expect(records+"?from="+oldest, "reason", "trim")
	s.expectProblem(404, "record_not_found", "GET", records+"/"+idOfC, "")

	expect("/v1/topics?max=2", "name", "accounts cache")
	expect("/v1/topics?max=2", "cursor", "cache")
	expect("/v1/topics?max=2&from=cache", "name", "counter log")
	expect("/v1/topics?max=2&from=cache", "cursor", "")
	expect("/v1/topics?prefix=c", "name", "cache counter")
	expect("/v1/topics?prefix=l&stats", "records", "1")

	s.must("POST", topic+"/split", "")
	var ranges []map[string]any
	for _, r := range get(topic + "?segments=false")[0]["ranges"].([]any) {
		ranges = append(ranges, r.(map[string]any))
	}
	if got := column(ranges, "origin") + ", " + column(ranges, "segments"); got != "created split split, [] [] []" || ranges[0]["ended"] != ranges[1]["created"] {
		t.Errorf("the ranges after a split are %v", ranges)
	}
}
