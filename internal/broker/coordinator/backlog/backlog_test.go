package backlog

import (
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// retention is a broker whose topics have used a fixed fraction of their retention.
type retention struct {
	Broker
	used float64
}

func (r retention) RetentionUse(string, ident.Timestamp) (planner.RetentionUse, string) {
	return planner.RetentionUse{Fraction: r.used}, "1h"
}

func TestRetentionRiskStartsAtThreeQuarters(t *testing.T) {
	for _, c := range []struct {
		used     float64
		appended ident.Timestamp
		percent  uint32
	}{{0.74, 1, 0}, {0.75, 1, 75}, {2, 1, 200}, {2, 0, 0}} {
		if _, risk := NewMeter(retention{used: c.used}).RetentionUse("orders", c.appended); risk.GetPercent() != c.percent {
			t.Errorf("%v used by a record appended at %d: risk = %v, want %d%%", c.used, c.appended, risk, c.percent)
		}
	}
}
