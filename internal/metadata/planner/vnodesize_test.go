package planner

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

func TestVnodeSizeThresholds(t *testing.T) {
	const limit = 3200
	full := catalog.Table(catalog.Table(nil).Lacking(catalog.MaxVnodes))
	for _, c := range []struct {
		name           string
		bytes, largest int64
		table          catalog.Table
		split          bool
		warning        string
	}{
		{name: "small", bytes: 799, largest: 10},
		{name: "a quarter", bytes: 800, largest: 10, split: true},
		{name: "half", bytes: 1600, largest: 10, split: true, warning: "at 50% of the snapshot limit"},
		{name: "one large topic", bytes: 1599, largest: 1550},
		{name: "one huge topic", bytes: 4000, largest: 3950, warning: "one topic fills it"},
		{name: "no vnode left", bytes: 1600, largest: 10, table: full, split: true, warning: "cannot be split any further"},
	} {
		size := VnodeSize{Bytes: c.bytes, LargestBytes: c.largest}
		warning := size.Warning(c.table, limit)
		if size.ShouldSplit(limit) != c.split || (warning == "") != (c.warning == "") || !strings.Contains(warning, c.warning) {
			t.Errorf("%s: split %v, warning %q", c.name, size.ShouldSplit(limit), warning)
		}
	}
}
