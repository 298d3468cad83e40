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
		body := s.must("POST", group+"commit", fmt.Sprintf(`{"done":%q,"effects":[%s]}`, done, addOne)).text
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
	s.expectProblem(http.StatusGatewayTimeout, "unknown_outcome", "POST", group+"commit", fmt.Sprintf(`{"done":%q,"effects":[%s]}`, first, addOne))
	next(third, "")
	s.expectSum("2")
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
