package keyindex

import (
	"math"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

func TestTTLRoundsAwayFromZeroAndSaturates(t *testing.T) {
	for d, want := range map[time.Duration]TTL{
		0: 0, 1: 1, -1: -1, time.Second: 1_000_000, time.Second + 1: 1_000_001, math.MaxInt64: MaxDurationTTL, math.MinInt64: -MaxDurationTTL,
	} {
		if got := TTLOf(d); got != want || TTLOf(got.Duration()) != want {
			t.Errorf("TTLOf(%v) = %d, and %v as a duration, want %d", d, got, got.Duration(), want)
		}
	}
	if got := TTL(math.MaxInt64).Duration(); got != MaxDurationTTL.Duration() {
		t.Errorf("the largest TTL is %v as a duration", got)
	}
}

func TestExpiryEndsInYear9999(t *testing.T) {
	for e, want := range map[Expiry]ident.Timestamp{
		{}: 0, {TTL: 5}: 105, {TTL: 5, At: 7}: 7, {TTL: math.MaxInt64}: lastExpiry, {At: math.MaxInt64}: lastExpiry,
		{TTL: 2 * MaxDurationTTL}: 100 + 2*ident.Timestamp(MaxDurationTTL),
	} {
		if got := e.After(100); got != want {
			t.Errorf("%+v of a write at 100 is %d, want %d", e, got, want)
		}
	}
}
