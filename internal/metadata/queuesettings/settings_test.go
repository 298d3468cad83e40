package queuesettings

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/state/queue"
)

func TestValuesParseToTheSameSettings(t *testing.T) {
	limits := queue.Limits{MaxConcurrency: 8, MaxRate: queue.RateLimit{Count: 5, Period: time.Hour}}
	for _, want := range []queue.Settings{Default(), {}, {MaxAttempts: 9, Ordered: true, Backoff: 90 * time.Second, BackoffCap: 72 * time.Hour, Limits: limits}} {
		got := queue.Settings{MaxAttempts: 1, Ordered: !want.Ordered, Backoff: time.Hour}
		for _, name := range Names() {
			if err := Set(&got, name, Values(want)[name]); err != nil {
				t.Error(err)
			}
		}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestRateIsParsedToItsUsualForm(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0", "100": "100/s", "100/s": "100/s", "6/60s": "6/m", "5/10m": "5/10m", "1/d": "1/24h", "10/250ms": "10/250ms",
		"": "", "0/s": "", "-1/s": "", "1.5/s": "", "1/": "", "/s": "", "1/0": "", "1/2d": "", "1/1us": "", "1/s/s": "", "5000000000": "",
	} {
		var s queue.Settings
		if err := Set(&s, MaxRate, text); (err != nil) != (want == "") || err == nil && Values(s)[MaxRate] != want {
			t.Errorf("%q became %q, %v; want %q", text, Values(s)[MaxRate], err, want)
		}
	}
}
