package httpfront

import (
	"strings"
	"testing"
)

func TestJSONBodyIsLimitedInValuesAndDepth(t *testing.T) {
	s := open(t)
	for _, body := range []string{`{"ack":[` + strings.Repeat(`"",`, maxObjectValues) + `""]}`, strings.Repeat("[", 100_000)} {
		p := s.expectProblem(400, "invalid_argument", "POST", "/v1/topics/log/queues/q/settle", body)
		if detail := p["detail"].(string); !strings.Contains(detail, "levels of nesting") {
			t.Errorf("%.20s: got %q, want the limits", body, detail)
		}
	}
}
