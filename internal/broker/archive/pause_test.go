package archive

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/status"
)

func TestSecondPassRunsOnlyWhileTransactionsArePaused(t *testing.T) {
	for name, c := range map[string]struct {
		drainedAt, interruptedAt time.Duration
		want                     status.Code
	}{
		"quiet":                    {time.Second, time.Hour, ""},
		"stuck":                    {time.Hour, time.Hour, status.Overloaded},
		"interrupted":              {time.Second, 10 * time.Second, status.ConditionFailed},
		"interrupted near the end": {0, 40*time.Second + time.Millisecond, status.ConditionFailed},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var pausedUntil time.Time
			pause := PauseFunc(func(_ context.Context, d time.Duration) (unfinished uint64, activity string, err error) {
				if !pausedUntil.IsZero() && time.Now().After(pausedUntil) {
					t.Errorf("%s: the pause has lapsed", name)
				}
				if pausedUntil = time.Now().Add(d); time.Since(began) < c.drainedAt {
					unfinished = 1
				}
				return unfinished, fmt.Sprint(time.Since(began) > c.interruptedAt), nil
			})
			err := pause.around(t.Context(), func(ctx context.Context) error {
				if time.Since(began) < c.drainedAt {
					t.Errorf("%s: the pass has started before the transactions have finished", name)
				}
				select {
				case <-time.After(41 * time.Second):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			if status.CodeOf(err) != c.want || time.Now().Before(pausedUntil) {
				t.Errorf("%s: the result is %v with a remaining pause of %v, want %q and none", name, err, time.Until(pausedUntil), c.want)
			}
		})
	}
}
