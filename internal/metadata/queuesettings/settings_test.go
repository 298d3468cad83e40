package queuesettings

import (
	"testing"
	"time"

	"github.com/quirelog/quire/internal/state/queue"
)

func TestValuesParseToTheSameSettings(t *testing.T) {
	for _, want := range []queue.Settings{Default(), {}, {MaxAttempts: 9, Ordered: true, Backoff: 90 * time.Second}} {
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
