package authz

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

func TestSharedTopicNeedsShareAndRule(t *testing.T) {
	g := open(t, newShared())
	acme, beta, gamma := newTenant(t, g, "acme"), newTenant(t, g, "beta"), newTenant(t, g, "gamma")
	askAs(t, g, acme, &accessRequest{Action: actionShare, Topic: "orders.*", Tenant: "beta"})
	askAs(t, g, acme, &accessRequest{Action: actionShare, Topic: "secret", Tenant: "gamma"})
	wantCode(t, g, beta, &accessRequest{Action: actionCreate, Name: "beta/x", Allow: []string{"share:acme/*"}}, status.InvalidArgument)
	wantCode(t, g, beta, &accessRequest{Action: actionShare, Topic: "acme/default/orders.eu", Tenant: "gamma"}, status.NotPermitted)
	wantCode(t, g, nil, &accessRequest{Action: actionShare, Topic: acl.AuditTopic, Tenant: "beta"}, status.InvalidArgument)
	wantCode(t, g, nil, &accessRequest{Action: actionShare, Topic: "x", Tenant: "missing"}, status.TenantNotFound)
	for rule, want := range map[string]string{
		"read:*":                      "",
		"read:acme/*":                 "acme/default/orders.eu acme/default/orders.us",
		"read:acme/default/orders.eu": "acme/default/orders.eu",
	} {
		who := login(t, g, askAs(t, g, beta, &accessRequest{Action: actionCreate, Name: "beta/bi", Allow: []string{rule}}).Login).Principal()
		var got []string
		for topic := range strings.FieldsSeq("acme/default/orders.eu acme/default/orders.us acme/default/secret acme/eu/orders.eu gamma/default/orders.eu") {
			reads := who.Allows(acl.Read, topic)
			if reads {
				got = append(got, topic)
			}
			explained, _ := who.Explain(acl.Read, topic)
			if explained != reads || who.CanSee(topic) != reads || who.ReadOnly([]string{topic}).Allows(acl.Read, topic) != reads {
				t.Errorf("%s: the checks of %s disagree", rule, topic)
			}
			if who.Allows(acl.Write, topic) || who.Allows(acl.Share, topic) || who.Allows(acl.Manage, topic) {
				t.Errorf("%s allows more than reading %s", rule, topic)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s reads %q, want %q", rule, got, want)
		}
	}
	for who, want := range map[*acl.Principal]int{nil: 2, acme: 2, beta: 1, gamma: 1} {
		if got := askAs(t, g, who, &accessRequest{Action: quirev1.AccessRequest_ACTION_LIST_SHARES}).Shares; len(got) != want {
			t.Errorf("%+v lists %v, want %d shares", who, got, want)
		}
	}
}

func TestUnshareEndsOnlyReadersSessions(t *testing.T) {
	g := open(t, newShared())
	acme, beta := newTenant(t, g, "acme"), newTenant(t, g, "beta")
	askAs(t, g, acme, &accessRequest{Action: actionShare, Topic: "orders", Tenant: "beta"})
	reader := login(t, g, askAs(t, g, beta, &accessRequest{Action: actionCreate, Name: "beta/bi", Allow: []string{"read:acme/*"}}).Login)
	other := login(t, g, askAs(t, g, beta, &accessRequest{Action: actionCreate, Name: "beta/shop", Allow: []string{"read:*"}}).Login)
	askAs(t, g, acme, &accessRequest{Action: actionUnshare, Topic: "acme/default/orders", Tenant: "beta"})
	if reader.Over.Err() == nil || other.Over.Err() != nil {
		t.Errorf("the reader's session: %v; the other session: %v", reader.Over.Err(), other.Over.Err())
	}
	again := login(t, g, askAs(t, g, beta, &accessRequest{Action: actionCreate, Name: "beta/bi"}).Login)
	if again.Principal().CanSee("acme/default/orders") {
		t.Error("the rule works without its share")
	}
}

func TestNewTenantInheritsNoShare(t *testing.T) {
	g := open(t, newShared())
	acme := newTenant(t, g, "acme")
	wantShares := func(want int) {
		t.Helper()
		if got := g.acl.Load().listShares(nil); len(got) != want {
			t.Errorf("got shares %v, want %d", got, want)
		}
	}
	askAs(t, g, acme, &accessRequest{Action: actionShare, Topic: "*", Tenant: "beta"})
	beta := newTenant(t, g, "beta")
	wantShares(0)

	askAs(t, g, acme, &accessRequest{Action: actionShare, Topic: "*", Tenant: "beta"})
	ask(t, g, &accessRequest{Action: actionShare, Topic: "*", Tenant: "beta"})
	askAs(t, g, beta, &accessRequest{Action: actionShare, Topic: "*", Tenant: "acme"})
	remove := &accessRequest{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT, Name: "beta"}
	wantCode(t, g, nil, remove, status.ConditionFailed)
	wantShares(3)
	ask(t, g, &accessRequest{Action: actionRevoke, Name: "beta/admin"})
	ask(t, g, remove)
	wantShares(0)
}
