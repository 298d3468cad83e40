package acl

import (
	"strings"
	"testing"
)

func TestNoRuleReachesAnotherTenant(t *testing.T) {
	topics := strings.Fields("orders default/default/orders default/eu/orders acme/default/orders acme/eu/orders acme/orders/x acme2/default/orders")
	for _, c := range []struct{ tenant, pattern, want string }{
		{"", "*", "orders default/default/orders default/eu/orders"},
		{"", "acme*", ""},
		{"", "e*", ""},
		{"", "acme/*", ""},
		{"acme", "*", "orders acme/default/orders acme/eu/orders acme/orders/x"},
		{"acme", "acme/*", "orders acme/default/orders acme/eu/orders acme/orders/x"},
		{"acme", "ord*", "orders acme/default/orders"},
		{"acme", "acme/default/*", "orders acme/default/orders"},
		{"acme", "acme/eu/o*", "acme/eu/orders"},
		{"acme", "default/default/orders", ""},
	} {
		role := &Identity{Rules: rules(t, "read:"+c.pattern)}
		who := (&Identity{Tenant: c.tenant, Roles: []string{"r"}}).Principal("shop", func(string) *Identity { return role })
		var got []string
		for _, topic := range topics {
			may := who.Allows(Read, topic)
			if may {
				got = append(got, topic)
			}
			if yes, _ := who.Explain(Read, topic); yes != may || who.CanSee(topic) != may || who.Allows(Read, who.Resolve(topic)) != may {
				t.Errorf("%+v: permission checks disagree on %s", c, topic)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func FuzzCredential(f *testing.F) {
	f.Add(Credential("acme%2Fshop", NewToken([secretSize]byte{1})))
	f.Fuzz(func(t *testing.T, text string) {
		if name, token, err := ParseCredential(text); err == nil && Credential(name, token) != strings.ReplaceAll(text, "%2F", "/") {
			t.Errorf("ParseCredential(%q) = %q, %q, which does not round-trip", text, name, token)
		}
	})
}
