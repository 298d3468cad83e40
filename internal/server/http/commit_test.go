package httpfront

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const addOne = `{"add":"sums","key":"n"}`

func (s *site) expectSum(want string) {
	s.t.Helper()
	if got := strings.TrimSpace(s.must("GET", "/v1/topics/sums/keys/n", "").text); got != want {
		s.t.Errorf("sum is %s, want %s", got, want)
	}
}

func TestCommitRejectsBadInputWithoutEffect(t *testing.T) {
	s := open(t)
	s.create("sums", catalog.Counter, nil)
	for effect, want := range map[string]string{
		`{"key":"k"}`:                          "must name its topic",
		`{"add":"sums","put":"sums"}`:          "only one of",
		`{"add":"sums"}`:                       `needs the field "key"`,
		`{"add":"sums","key":"n","value":"1"}`: `"value" does not apply`,
		`{"add":"sums","key":"n","delta":1.5}`: "64-bit integer",
		`{"add":"sums","key":"n","ttl":"-1s"}`: "invalid ttl",
		`{"add":"sums","key":"n","key":"m"}`:   "duplicate field",
		`{"put":"c","key":"k","ifversion":""}`: "unknown field",
		`{"put":"c","key":"k","value":{}}`:     "must be strings",
	} {
		body := `{"effects":[` + addOne + "," + effect + "]}"
		problem := s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", commitPath, body, "Idempotency-Key", "id")
		if detail := problem["detail"].(string); !strings.Contains(detail, "effect 2: ") || !strings.Contains(detail, want) {
			t.Errorf("%s: got %q, want effect 2 and %q", effect, detail, want)
		}
	}
	one := `{"effects":[` + addOne + "]}"
	s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", commitPath, one)
	s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", "/v1/topics/sums/queues/q/commit", one)
	s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", commitPath, `{"ack":["r"],`+one[1:], "Idempotency-Key", "id")
	many := `{"effects":[` + strings.Repeat(addOne+",", wire.MaxTxEffects) + addOne + "]}"
	s.expectProblem(http.StatusRequestEntityTooLarge, "batch_too_large", "POST", commitPath, many, "Idempotency-Key", "id")
	s.expectSum("0")
}

func TestGroupCommitIsAppliedOncePerBatch(t *testing.T) {
	s := open(t)
	s.create("sums", catalog.Counter, nil)
	s.create("orders", catalog.Log, nil)
	for _, value := range []string{"a", "b", "c"} {
		s.must("POST", "/v1/topics/orders/records", value)
	}
	const group = "/v1/topics/orders/groups/g/"
	next := func(done, want string) string {
		values, cursor := s.must("POST", group+"next", fmt.Sprintf(`{"done":%q,"max":1}`, done)).values(t)
		if strings.Join(values, "") != want {
			t.Fatalf("got %q, want %q", values, want)
		}
		return cursor
	}
	commit := func(done string, repeated bool) string {
		var res commitResponse
		body := s.must("POST", group+"commit", fmt.Sprintf(`{"done":%q,"mixed":true,"effects":[%s]}`, done, addOne)).text
		if err := json.Unmarshal([]byte(body), &res); err != nil || res.Repeated != repeated {
			t.Fatalf("got %s, %v; want repeated=%v", body, err, repeated)
		}
		return res.Cursor
	}
	first := next("", "a")
	commit(first, false)
	second := next(commit(first, true), "b")
	third := next(commit(second, false), "c")
	// A delayed duplicate neither has an effect nor fences the member.
	s.expectProblem(http.StatusGatewayTimeout, "unknown_outcome", "POST", group+"commit", fmt.Sprintf(`{"done":%q,"mixed":true,"effects":[%s]}`, first, addOne))
	next(third, "")
	s.expectSum("2")
}

const ordersGroup = "/v1/topics/orders/groups/g/"

// openOrders returns a site with the counter "sums" and the log "orders", which has the records a and b.
func openOrders(t *testing.T) *site {
	s := open(t)
	s.create("sums", catalog.Counter, nil)
	s.create("orders", catalog.Log, nil)
	s.must("POST", "/v1/topics/orders/records", "a")
	s.must("POST", "/v1/topics/orders/records", "b")
	return s
}

// expectBatch sends a "next" request for one record with the given fields, checks its value and returns the cursor.
func (s *site) expectBatch(t *testing.T, fields, want string) string {
	t.Helper()
	values, cursor := s.must("POST", ordersGroup+"next", `{"max":1,`+fields+"}").values(t)
	if strings.Join(values, "") != want {
		t.Fatalf("got %q, want %q", values, want)
	}
	return cursor
}

func TestRejectedGroupCommitFencesTheMember(t *testing.T) {
	s := openOrders(t)
	for _, c := range []struct {
		effect, code string
		status       int
	}{
		{`{"add":"missing","key":"n"}`, "topic_not_found", http.StatusNotFound},
		{`{"add":"orders","key":"n"}`, "wrong_topic_type", http.StatusConflict},
		{`{"add":"sums"}`, "invalid_argument", http.StatusBadRequest},
	} {
		done := fmt.Sprintf(`"done":%q`, s.expectBatch(t, `"member":"w"`, "a"))
		s.expectProblem(c.status, c.code, "POST", ordersGroup+"commit", `{"mixed":true,"effects":[`+c.effect+"],"+done+"}")
		s.expectProblem(http.StatusConflict, "member_fenced", "POST", ordersGroup+"next", "{"+done+"}")
	}
}

func TestOrdinaryMemberCannotCommitTransaction(t *testing.T) {
	s := openOrders(t)
	for fields, want := range map[string]string{
		"": `"transactional": true`, `"mixed":false,`: `"transactional": true`, `"mixed":"yes",`: "must be true or false",
	} {
		done := fmt.Sprintf(`"done":%q,`, s.expectBatch(t, `"member":"w"`, "a"))
		problem := s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", ordersGroup+"commit",
			"{"+done+fields+`"effects":[`+addOne+"]}")
		if got := fmt.Sprint(problem); !strings.Contains(got, want) {
			t.Errorf("with the fields %q, got %s, want it to contain %s", fields, got, want)
		}
		s.expectProblem(http.StatusConflict, "member_fenced", "POST", ordersGroup+"next", "{"+done+`"max":1}`)
	}
	s.expectSum("0")
}

func TestTransactionalMemberCommitsOnlyWithCommit(t *testing.T) {
	s := openOrders(t)
	const join = `"transactional":true`
	field := func(cursor string) string { return fmt.Sprintf(`"done":%q`, cursor) }
	commit := func(done, effects string) string {
		var res commitResponse
		body := s.must("POST", ordersGroup+"commit", "{"+done+`,"effects":[`+effects+"]}").text
		if err := json.Unmarshal([]byte(body), &res); err != nil {
			t.Fatal(err)
		}
		return field(res.Cursor)
	}
	s.must("POST", ordersGroup+"leave", "{"+field(s.expectBatch(t, join, "a"))+"}")

	done := field(s.expectBatch(t, join, "a"))
	s.expectProblem(http.StatusNotFound, "topic_not_found", "POST", ordersGroup+"commit", "{"+done+`,"effects":[{"add":"x","key":"n"}]}`)
	s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", ordersGroup+"next", "{"+done+"}")
	done = field(s.expectBatch(t, commit(done, addOne), "b"))
	s.expectProblem(http.StatusBadRequest, "invalid_argument", "POST", ordersGroup+"next", "{"+done+"}")
	// A batch may have no effects, and a response without records needs no commit.
	done = field(s.expectBatch(t, commit(done, ""), ""))
	s.expectBatch(t, done, "")
	s.expectSum("1")
}

// FuzzParseCommit checks that accepted effects are complete, and that every rejection blames the request.
func FuzzParseCommit(f *testing.F) {
	f.Add(`{"ack":["r"],"effects":[{"put":"a","key":"k","value":{"base64":"AA=="},"ttl":"1m","if_absent":true},` + addOne + `]}`)
	f.Add(`{"effects":[{"append":"a","headers":{"h":["1",null]},"time":"2026-01-01T00:00:00Z"},{"add":"a","key":"","delta":"-5"}]}`)
	f.Fuzz(func(t *testing.T, body string) {
		req, _, err := parseCommit([]byte(body), "ack")
		switch code := status.CodeOf(err); code {
		case status.InvalidArgument, status.BatchTooLarge, status.RecordTooLarge:
		case "":
			for _, e := range req.Effects {
				if e.Kind == 0 || int(e.Target) >= len(req.Targets) {
					t.Errorf("invalid effect %v", e)
				}
			}
		default:
			t.Errorf("unexpected error %v", err)
		}
	})
}
