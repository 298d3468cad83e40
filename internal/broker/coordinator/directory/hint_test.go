package directory

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
)

func TestHintToDirectoryExpiresSoonerThanOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(nil, nil)
		resident, hosted := []byte("resident"), []byte("hosted")
		d.rememberStore(resident, 0)
		d.rememberStore(hosted, 3)
		time.Sleep(2 * residentHintLifetime)
		if _, ok := d.Hint(resident); ok {
			t.Error("an unused hint to the directory is still valid")
		}
		if number, ok := d.Hint(hosted); number != 3 || !ok {
			t.Errorf("hint = %d, %v, want store 3", number, ok)
		}
		time.Sleep(2 * coord.IdleTimeout)
		if d.ForgetHints(); len(d.hints) > 0 {
			t.Errorf("%d idle hints remain in memory", len(d.hints))
		}
	})
}
