package queue

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

func TestRetryDelaysSpreadOverTheirInterval(t *testing.T) {
	const s, m, h = time.Second, time.Minute, time.Hour
	for name, c := range map[string]struct {
		backoff, limit    time.Duration
		attempt           uint32
		delay             Delay
		shortest, longest time.Duration
	}{
		"no delay":                    {attempt: 3},
		"named":                       {attempt: 3, delay: Delay{Named: m, Default: h}, shortest: m, longest: m},
		"named above the limit":       {backoff: s, limit: m, attempt: 1, delay: Delay{Named: h}, shortest: h, longest: h},
		"named below the backoff":     {backoff: 10 * m, attempt: 1, delay: Delay{Named: s}, shortest: 10 * m, longest: 12 * m},
		"default":                     {attempt: 3, delay: Delay{Default: 5 * h}, shortest: 5 * h, longest: 6 * h},
		"default above the limit":     {limit: 6 * s, attempt: 1, delay: Delay{Default: m}, shortest: 5 * s, longest: 6 * s},
		"backoff below the default":   {backoff: 5 * s, attempt: 3, delay: Delay{Default: m}, shortest: 20 * s, longest: 24 * s},
		"backoff at an hour":          {backoff: s, attempt: 50, shortest: h, longest: 72 * m},
		"backoff equal to the limit":  {backoff: m, limit: m, attempt: 1, shortest: 50 * s, longest: m},
		"backoff after many attempts": {backoff: time.Millisecond, limit: 6 * h, attempt: math.MaxUint32, shortest: 5 * h, longest: 6 * h},
	} {
		settings := Settings{Backoff: c.backoff, BackoffCap: c.limit}
		var delays []time.Duration
		for offset := range ident.Offset(200) {
			delays = append(delays, settings.retryDelay(&record{place: keyindex.Place{Range: 1, Offset: offset}, attempts: c.attempt}, c.delay))
		}
		shortest, longest := slices.Min(delays), slices.Max(delays)
		if shortest < c.shortest || longest > c.longest || longest-shortest < (c.longest-c.shortest)*9/10 {
			t.Errorf("%s: the delays are from %v to %v, want them spread from %v to %v", name, shortest, longest, c.shortest, c.longest)
		}
	}
}

func TestBackoffCapIsStoredAndReachesShards(t *testing.T) {
	want := Settings{Backoff: time.Second, BackoffCap: 48 * time.Hour}
	first, err := Load(New(want, start).Store(nil, 1, 1), 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	shard := New(Settings{}, start)
	if shard.ApplySettings(first); shard.Settings != want {
		t.Errorf("settings = %+v, want %+v", shard.Settings, want)
	}
}
