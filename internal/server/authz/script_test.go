package authz

import (
	"testing"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/status"
)

func TestTenantAdminGrantsScriptOnlyAfterReceivingIt(t *testing.T) {
	g := open(t, newShared())
	admin, rules := newTenant(t, g, "acme"), []string{"read,script:redis"}
	if allowed, why := admin.Explain(acl.Script, "redis"); allowed {
		t.Errorf("a new tenant may run scripts: %s", why)
	}
	wantCode(t, g, admin, &accessRequest{Action: actionCreate, Name: "acme/app", Allow: rules}, status.NotPermitted)

	res := ask(t, g, &accessRequest{Action: actionCreate, Name: "acme/admin", Tenant: "acme", TenantAdmin: true, Allow: rules})
	res = askAs(t, g, login(t, g, res.Login).Principal(), &accessRequest{Action: actionCreate, Name: "acme/app", Allow: rules})
	if !login(t, g, res.Login).Principal().Allows(acl.Script, "redis") {
		t.Error("the granted permission is missing")
	}
}
