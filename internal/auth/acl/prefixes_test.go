package acl

import (
	"slices"
	"testing"
)

func TestVisiblePrefixesAreFullNames(t *testing.T) {
	for pattern, want := range map[string][]string{
		"*": {""}, "acme/*": {""}, "orders": {"acme/default/orders"}, "orders.*": {"acme/default/orders."},
		"acme/default/*": {"acme/default/"}, "acme/eu/o*": {"acme/eu/o"}, "acme/eu/*": {"acme/eu/"}, "other/eu/*": nil,
	} {
		w := Principal{Tenant: "acme"}
		w.allow(Rule{Read, pattern}, "")
		if got := w.VisiblePrefixes(); !slices.Equal(got, want) {
			t.Errorf("the rule for %s has the prefixes %q, want %q", pattern, got, want)
		}
	}
}
