package httpfront

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/view"
)

func TestQueueClaimAndMixedSettle(t *testing.T) {
	s := open(t)
	const mail = "/v1/topics/log/queues/mail"
	waited := make(chan reply)
	go func() { waited <- s.do("POST", mail+"/claim?wait=50s", "") }()
	s.must("POST", "/v1/topics/log/records?key=a", "0")
	first := (<-waited).objects(t)
	if len(first) != 1 || first[0]["value"] != "0" || first[0]["key"] != "a" || first[0]["attempt"] != 1.0 {
		t.Fatalf("claimed %v", first)
	}
	for i := 1; i < 5; i++ {
		s.must("POST", "/v1/topics/log/records", fmt.Sprint(i))
	}
	member := s.must("POST", "/v1/topics/log/groups/audit/next", "").objects(t)
	if member[0]["record_id"] != first[0]["id"] {
		t.Errorf("record ID is %v in the queue but %v in the group", first[0]["id"], member[0]["record_id"])
	}
	var jobs []map[string]any
	for len(jobs) < 4 {
		some := s.must("POST", mail+"/claim?max=10&lease=1m&wait=20s", "").objects(t)
		if jobs = append(jobs, some...); len(some) == 0 {
			t.Fatalf("claimed %v", jobs)
		}
	}
	receipt := func(i int) string { return jobs[i]["receipt"].(string) }
	body, err := json.Marshal(map[string]any{
		"ack": []string{first[0]["receipt"].(string), receipt(0)}, "nack": []string{receipt(1)}, "delay": "0s", "reject": []string{receipt(2)},
		"extend": []string{receipt(3)}, "lease": "10m", "reason": "no such address",
	})
	if err != nil {
		t.Fatal(err)
	}
	if r := s.must("POST", mail+"/settle", string(body)); r.text != "{\"settled\":5}\n" {
		t.Errorf("settled %s", r.text)
	}
	if r := s.must("POST", mail+"/settle", string(body)); r.text != "{\"settled\":5}\n" {
		t.Errorf("retried settle = %s, want 5 settled", r.text)
	}
	again := s.must("POST", mail+"/claim?max=10", "").objects(t)
	if len(again) != 1 || again[0]["value"] != jobs[1]["value"] || again[0]["attempt"] != 2.0 {
		t.Errorf("redelivered = %v, want the second job with attempt 2", again)
	}
	both := fmt.Sprintf(`{"ack":[%q,%q]}`, receipt(1), again[0]["receipt"])
	if p := s.expectProblem(409, "stale_receipt", "POST", mail+"/settle", both); p["settled"] != 1.0 || fmt.Sprint(p["refused"]) != "["+receipt(1)+"]" {
		t.Errorf("settle of an expired lease: %v", p)
	}
	var letters []map[string]any
	for len(letters) == 0 { // dead letters are written asynchronously
		letters = s.must("GET", mail+"/dead", "").objects(t)
	}
	if len(letters) != 1 || letters[0]["value"] != jobs[2]["value"] || letters[0]["reason"] != "no such address" {
		t.Fatalf("dead letters: %v", letters)
	}
	ids := fmt.Sprintf(`{"ids":[%q]}`, letters[0]["id"])
	s.must("POST", mail+"/dead/redrive", ids)
	if p := s.expectProblem(404, "dead_letter_not_found", "POST", mail+"/dead/discard", ids); len(p["refused"].([]any)) != 1 {
		t.Errorf("discard of a missing dead letter: %v", p)
	}
	var info view.Queue
	if err := json.Unmarshal([]byte(s.must("GET", mail, "").text), &info); err != nil || info.Depth != 2 || info.Dead != 0 {
		t.Errorf("the queue is %+v, %v", info, err)
	}
	if r := s.must("PATCH", mail, `{"settings":{"max_attempts":"7"}}`); !strings.Contains(r.text, `"max_attempts":"7"`) {
		t.Errorf("set %s", r.text)
	}
	if r := s.must("GET", "/v1/topics/log/queues", ""); r.text != "{\"name\":\"mail\"}\n" {
		t.Errorf("the queues are %s", r.text)
	}
	s.must("DELETE", mail, "")
	s.expectProblem(404, "reader_not_found", "GET", mail, "")
}

func TestJSONBodyIsParsedStrictly(t *testing.T) {
	s := open(t)
	const settle = "/v1/topics/log/queues/mail/settle"
	for _, body := range []string{
		"", "{}", "[]", `{"ack":"r"}`, `{"ack":[1]}`, `{"akc":["r"]}`, `{"ack":["a"],"ack":["b"]}`, `{"ack":["a"]} {}`, `{"ack":["a"`,
		`{"ack":["a"],"delay":10}`, `{"ack":["a"],"delay":"soon"}`,
	} {
		s.expectProblem(400, "invalid_argument", "POST", settle, body)
	}
	s.expectProblem(413, "record_too_large", "POST", settle, `{"ack":["`+strings.Repeat("a", maxObjectBytes)+`"]}`)
}

// testMember is a client that reads as a member of the group "audit".
type testMember struct {
	s    *site
	done string
}

func (w *testMember) next(extra string) (values []string) {
	w.s.t.Helper()
	r := w.s.must("POST", "/v1/topics/log/groups/audit/next", fmt.Sprintf(`{"done":%q%s}`, w.done, extra))
	values, w.done = r.values(w.s.t)
	return values
}

// Each record goes to one member, and uncommitted records are redelivered. The token is the member's only
// state.
func TestGroupMembersShareTopicAndCommit(t *testing.T) {
	s := open(t)
	const group = "/v1/topics/log/groups/audit"
	for i := range 6 {
		s.must("POST", "/v1/topics/log/records", fmt.Sprint(i))
	}
	a := &testMember{s: s}
	if got := a.next(`,"member":"a","max":2`); !slices.Equal(got, []string{"0", "1"}) {
		t.Fatalf("the first two are %q", got)
	}
	lost := a.done
	if got := a.next(`,"max":2`); !slices.Equal(got, []string{"2", "3"}) {
		t.Fatalf("the next two are %q", got)
	}
	a.done = lost // pretend that the response was lost
	if got := a.next(`,"max":2`); !slices.Equal(got, []string{"2", "3"}) {
		t.Fatalf("retry returned %q, want [2 3]", got)
	}
	var info view.Group
	if err := json.Unmarshal([]byte(s.must("GET", group, "").text), &info); err != nil || info.Records != 4 || info.Members[0].Member != "a" {
		t.Errorf("the group is %+v, %v", info, err)
	}
	s.must("POST", group+"/leave", fmt.Sprintf(`{"done":%q}`, a.done))
	p := s.expectProblem(409, "member_fenced", "POST", group+"/next", fmt.Sprintf(`{"done":%q}`, a.done))
	if !strings.Contains(p["hint"].(string), `omit "done" to rejoin`) {
		t.Errorf("the hint is %s", p["hint"])
	}
	b := &testMember{s: s}
	if got := b.next(""); !slices.Equal(got, []string{"4", "5"}) {
		t.Errorf("other member got %q, want [4 5]", got)
	}
	if got := b.next(`,"wait":"10ms"`); len(got) > 0 {
		t.Errorf("poll at the end returned %q, want nothing", got)
	}
	polled := make(chan []string)
	go func() { polled <- b.next(`,"wait":"50s"`) }()
	s.must("POST", "/v1/topics/log/records", "6")
	if got := <-polled; !slices.Equal(got, []string{"6"}) {
		t.Errorf("the poll got %q", got)
	}
	s.must("POST", group+"/reset", `{"to":"start"}`)
	s.expectProblem(409, "member_fenced", "POST", group+"/next", fmt.Sprintf(`{"done":%q}`, b.done))
	for _, done := range []string{"x", "m.", "mAAAA.c", b.done[:15]} {
		s.expectProblem(400, "cursor_invalid", "POST", group+"/next", fmt.Sprintf(`{"done":%q}`, done))
	}
	s.must("DELETE", group, "")
}

// Two members share a topic with two ranges, and every record is read exactly once.
func TestSecondMemberGetsAssignment(t *testing.T) {
	s := open(t)
	s.must("POST", "/v1/topics/log/split", "")
	a, b := &testMember{s: s}, &testMember{s: s}
	a.next("")
	b.next("")
	for i := range 40 {
		s.must("POST", fmt.Sprintf("/v1/topics/log/records?key=%d", i), fmt.Sprint(i))
	}
	var all []string
	parts := [2]int{}
	for len(all) < 40 {
		for i, w := range []*testMember{a, b} {
			got := w.next(`,"wait":"100ms"`)
			parts[i] += len(got)
			all = append(all, got...)
		}
	}
	slices.Sort(all)
	if len(all) != 40 || len(slices.Compact(all)) != 40 || parts[0] == 0 || parts[1] == 0 {
		t.Errorf("%v of %d records were read", parts, len(all))
	}
}

func TestTopicsAreCreatedChangedAndDeleted(t *testing.T) {
	s := open(t)
	const orders = "/v1/tenants/default/namespaces/default/topics/orders"
	r := s.must("PUT", orders, `{"type":"cache","settings":{"max-value-bytes":"1KiB"}}`)
	if r.StatusCode != http.StatusCreated || r.objects(t)[0]["name"] != "orders" || r.objects(t)[0]["type"] != "cache" {
		t.Errorf("created %d %s", r.StatusCode, r.text)
	}
	s.expectProblem(409, "topic_exists", "PUT", orders, "")
	s.expectProblem(409, "topic_exists", "PUT", orders, `{"type":"cache","settings":{"max-value-bytes":"2KiB"}}`)
	if r := s.must("PUT", orders, `{"type":"cache","settings":{"max-value-bytes":"1KiB"}}`); r.StatusCode != http.StatusOK {
		t.Errorf("second PUT: status %d, want 200", r.StatusCode)
	}
	s.must("PUT", orders+"/keys/a", "1")
	if r := s.must("PATCH", orders, `{"settings":{"max_value_bytes":"10"}}`); !strings.Contains(r.text, `"max_value_bytes":"10"`) {
		t.Errorf("changed %s", r.text)
	}
	s.expectProblem(413, "record_too_large", "PUT", orders+"/keys/a", "12345678901")
	s.expectProblem(400, "invalid_argument", "PATCH", orders, "")
	s.expectProblem(400, "invalid_argument", "PATCH", orders, `{"settings":{"colour":"red"}}`)
	if list := s.must("GET", "/v1/topics", "").objects(t); len(list) != 5 {
		t.Errorf("the topics are %v", list)
	}
	if list := s.must("GET", "/v1/tenants/shop/namespaces/eu/topics", "").objects(t); len(list) != 0 {
		t.Errorf("other tenant's topics = %v, want none", list)
	}
	if d := s.must("GET", "/v1/topics/log", "").objects(t)[0]; len(d["ranges"].([]any)) != 1 {
		t.Errorf("the topic is %v", d)
	}
	s.expectProblem(400, "invalid_argument", "DELETE", orders, "")
	s.expectProblem(400, "invalid_argument", "DELETE", orders+"?confirm=other", "")
	s.must("DELETE", orders+"?confirm=orders", "")
	s.expectProblem(404, "topic_not_found", "GET", orders, "")
	s.must("POST", "/v1/topics/log/split", "")
	s.must("POST", "/v1/topics/log/merge", "")
	s.must("POST", "/v1/cluster/vnodes/grow?to=2", "")
	s.must("POST", "/v1/cluster/vnodes/1/split", "")
	if c := s.must("GET", "/v1/cluster", "").objects(t)[0]; len(c["vnodes"].([]any)) != 3 || c["led"] != true || c["topics"] == 0.0 {
		t.Errorf("the cluster is %v", c)
	}
}
