package acl

import "testing"

func TestSharesAndTenantAdminsAreStoredAndExported(t *testing.T) {
	for golden, i := range map[string]*Identity{
		`{"v":4,"tenant":"acme","tenant_admin":true}`:           {Tenant: "acme", TenantAdmin: true},
		`{"v":4,"shares":[{"topic":"acme/*","reader":"beta"}]}`: {Shares: []TopicShare{{"acme/*", "beta"}}},
	} {
		public, err := withoutSecrets([]Entry{{TenantEntry + "acme", i.Encode()}})
		if err != nil || string(public[0].Value) != golden {
			t.Errorf("exported %s, %v; want %s", public, err, golden)
		}
	}
	for _, topic := range []string{"", "orders", "acme/", "beta/*"} {
		i := Identity{Shares: []TopicShare{{topic, "beta"}}}
		if _, err := Decode(i.Encode()); err == nil {
			t.Errorf("decoded a share of %q", topic)
		}
	}
}
