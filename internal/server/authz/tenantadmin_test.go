package authz

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

type accessRequest = quirev1.AccessRequest

const (
	actionCreate  = quirev1.AccessRequest_ACTION_CREATE
	actionRevoke  = quirev1.AccessRequest_ACTION_REVOKE
	actionQuota   = quirev1.AccessRequest_ACTION_SET_QUOTA
	actionExplain = quirev1.AccessRequest_ACTION_EXPLAIN
	actionShare   = quirev1.AccessRequest_ACTION_SHARE
	actionUnshare = quirev1.AccessRequest_ACTION_UNSHARE
)

// newTenant creates a tenant and returns its administrator, TENANT/admin.
func newTenant(t *testing.T, g *Guard, name string) *acl.Principal {
	t.Helper()
	ask(t, g, &accessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: name, Quota: map[string]uint64{"topics": 10}})
	ask(t, g, &accessRequest{Action: actionCreate, Name: name + "/admin", Tenant: name, TenantAdmin: true})
	return g.acl.Load().entries.get(identityPrefix + name + "/admin").principal
}

func askAs(t *testing.T, g *Guard, who *acl.Principal, q *accessRequest) *quirev1.AccessResponse {
	t.Helper()
	m, err := g.HandleAccess(t.Context(), who, q)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// storedEntries summarizes the access entries. It leaves out the tokens' last use, which is updated in the background.
func storedEntries(g *Guard) map[string]string {
	all := map[string]string{}
	for name, e := range g.acl.Load().entries.all() {
		i := *e.identity
		i.Tokens = nil
		all[name] = fmt.Sprint(string(i.Encode()), len(e.identity.Tokens))
	}
	return all
}

func wantCode(t *testing.T, g *Guard, who *acl.Principal, q *accessRequest, want status.Code) {
	t.Helper()
	before := storedEntries(g)
	if _, err := g.HandleAccess(t.Context(), who, q); status.CodeOf(err) != want || !maps.Equal(storedEntries(g), before) {
		t.Errorf("%v: got %v, want %s and no change", q, err, want)
	}
}

func TestTenantAdminManagesOwnIdentities(t *testing.T) {
	g := open(t, newShared())
	acme := newTenant(t, g, "acme")
	newTenant(t, g, "beta")
	ask(t, g, &accessRequest{Action: actionCreate, Name: "reports", Role: true, Allow: []string{"read:*"}})
	shop := login(t, g, askAs(t, g, acme, &accessRequest{Action: actionCreate, Name: "acme/shop", Allow: []string{"write:orders"}}).Login)
	var listed []string
	for _, i := range askAs(t, g, acme, &accessRequest{Action: quirev1.AccessRequest_ACTION_LIST}).Identities {
		listed = append(listed, fmt.Sprint(i.Name, " ", i.Tenant, " ", i.TenantAdmin))
	}
	if got, want := strings.Join(listed, ", "), "acme/admin acme true, acme/shop acme false"; got != want {
		t.Errorf("listed %q, want %q", got, want)
	}
	askAs(t, g, acme, &accessRequest{Action: actionRevoke, Name: "acme/shop"})
	if shop.Over.Err() == nil {
		t.Error("the revoked identity is still connected")
	}
	ask(t, g, &accessRequest{Action: actionCreate, Name: "acme/admin", Allow: []string{"read:x"}})
	wantCode(t, g, acme, &accessRequest{Action: actionCreate, Name: "acme/admin", TenantAdmin: true}, status.NotPermitted)
}

func TestTenantAdminCannotGrantMoreThanItHas(t *testing.T) {
	g := open(t, newShared())
	acme, read := newTenant(t, g, "acme"), []string{"read:*"}
	newTenant(t, g, "beta")
	created(t, g, "acme/operator", 0, "read:*") // belongs to the default tenant
	for _, q := range []*accessRequest{
		{Action: actionCreate, Name: "acme/x", Roles: []string{"admin"}},
		{Action: actionCreate, Name: "acme/x", Roles: []string{"backup"}},
		{Action: actionCreate, Name: "acme/x", Allow: read, Tenant: "beta"},
		{Action: actionCreate, Name: "acme/x", Allow: read, Tenant: "default"},
		{Action: actionCreate, Name: "acme/x", Allow: read, External: true},
		{Action: actionCreate, Name: "acme/x", Allow: read, Role: true},
		{Action: actionCreate, Name: "acme/x", Allow: read, Quota: map[string]uint64{"topics": 11}},
		{Action: actionCreate, Name: "acme/operator"},
		{Action: actionCreate, Name: "beta/admin"},
		{Action: actionShare, Topic: "beta/*", Tenant: "acme"},
		{Action: quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA, Name: "acme"},
		{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "gamma"},
		{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT, Name: "beta"},
		{Action: quirev1.AccessRequest_ACTION_EXPORT},
		{Action: quirev1.AccessRequest_ACTION_SET_BACKUP_KEY},
	} {
		wantCode(t, g, acme, q, status.NotPermitted)
	}
	wantCode(t, g, acme, &accessRequest{Action: actionCreate, Name: "acme/x", Allow: []string{"read:beta/*"}}, status.InvalidArgument)
	wantCode(t, g, nil, &accessRequest{Action: actionCreate, Name: "x", TenantAdmin: true}, status.InvalidArgument)
	wantCode(t, g, nil, &accessRequest{Action: actionQuota, Name: "acme/admin", Quota: map[string]uint64{"topics": 1}}, status.InvalidArgument)
}

func TestTenantAdminCannotDiscoverNames(t *testing.T) {
	g := open(t, newShared())
	acme := newTenant(t, g, "acme")
	responses := func() (all []string) {
		for _, q := range []*accessRequest{
			{Action: actionCreate, Name: "beta/admin"},
			{Action: actionCreate, Name: "acme/x", Tenant: "beta", Allow: []string{"read:*"}},
			{Action: actionCreate, Name: "acme/x", Allow: []string{"read:beta/*"}},
			{Action: actionRevoke, Name: "beta/admin"},
			{Action: actionRevoke, Name: "beta/admin", Token: "00000000"},
			{Action: actionQuota, Name: "beta/admin"},
			{Action: actionExplain, Name: "beta/admin", Right: "read", Topic: "x"},
			{Action: actionExplain, Right: "read", Topic: "beta/default/x"},
			{Action: actionShare, Topic: "x", Tenant: "beta"},
			{Action: actionUnshare, Topic: "x", Tenant: "beta"},
			{Action: quirev1.AccessRequest_ACTION_LIST_TENANTS},
		} {
			m, err := g.HandleAccess(t.Context(), acme, q)
			all = append(all, fmt.Sprint(m.GetWhy(), len(m.GetTenants()), err))
		}
		return all
	}
	before := responses()
	newTenant(t, g, "beta")
	for i, after := range responses() {
		if after != before[i] {
			t.Errorf("response %q became %q when the tenant was created", before[i], after)
		}
	}
}

func TestTenantAdminCannotOutliveItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := open(t, newShared())
		newTenant(t, g, "acme")
		ask(t, g, &accessRequest{Action: actionCreate, Name: "acme/shop", Tenant: "acme", Allow: []string{"read:x"}})
		brief := login(t, g, ask(t, g, &accessRequest{Action: actionCreate, Name: "acme/admin", ExpiresS: 3600}).Login).Principal()
		wantCode(t, g, brief, &accessRequest{Action: actionCreate, Name: "acme/admin"}, status.NotPermitted)
		wantCode(t, g, brief, &accessRequest{Action: actionCreate, Name: "acme/admin", ExpiresS: 3601}, status.NotPermitted)
		wantCode(t, g, brief, &accessRequest{Action: actionCreate, Name: "acme/shop", TenantAdmin: true, ExpiresS: 60}, status.NotPermitted)
		askAs(t, g, brief, &accessRequest{Action: actionCreate, Name: "acme/shop", ExpiresS: 3600})
		// A certificate or an identity provider can log an external identity in at any later time.
		ask(t, g, &accessRequest{Action: actionCreate, Name: "ada", Tenant: "acme", Allow: []string{"read:x"}, External: true})
		wantCode(t, g, brief, &accessRequest{Action: actionCreate, Name: "ada", TenantAdmin: true, External: true}, status.NotPermitted)
	})
}

func TestTenantAdminCannotFillCatalog(t *testing.T) {
	g := open(t, newShared())
	acme := newTenant(t, g, "acme")
	var rules []string
	for i := range acl.MaxRules {
		rules = append(rules, fmt.Sprintf("read:%0240d", i))
	}
	for i := range maxTenantAccessBytes / (240 * acl.MaxRules) {
		_, err := g.HandleAccess(t.Context(), acme, &accessRequest{Action: actionCreate, Name: fmt.Sprint("acme/", i), Allow: rules})
		if status.CodeOf(err) == status.LimitReached && i > 50 {
			askAs(t, g, acme, &accessRequest{Action: actionRevoke, Name: "acme/0"})
			return
		}
	}
	t.Error("the tenant's identities exceed their size limit")
}
