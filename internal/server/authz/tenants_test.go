package authz

import (
	"testing"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/status"
)

func TestIdentitiesShareTenantConnectionQuota(t *testing.T) {
	g := open(t, newShared())
	a, b := created(t, g, "a", 0, "read:*"), created(t, g, "b", 0, "read:*")
	before := login(t, g, a)
	if before.Meter() != nil {
		t.Error("client without a quota is metered")
	}
	ask(t, g, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA, Name: "default", Quota: map[string]uint64{"connections": 1}})
	if before.Over.Err() == nil {
		t.Error("session survived a quota change")
	}
	first := login(t, g, a)
	admin := ask(t, g, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Name: "ops", Roles: []string{"admin"}})
	login(t, g, admin.Login)
	if _, err := g.Login(tlsconf.Credentials{Login: b}); status.CodeOf(err) != status.Quota || first.Over.Err() != nil {
		t.Errorf("a second connection: %v, and the first: %v", err, first.Over.Err())
	}
	first.Close()
	login(t, g, b)
}
