//go:build ci

package daemon

import (
	"encoding/base64"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// loginAs creates an identity and returns its NAME.TOKEN.
func (b *httpsBroker) loginAs(who client.Access) string {
	b.t.Helper()
	granted, err := b.admin.Admin().Grant(b.t.Context(), who, 0)
	if err != nil {
		b.t.Fatal(err)
	}
	login, _, _ := strings.Cut(strings.TrimPrefix(granted.URL, "quire://"), "@")
	return login
}

func TestReaderViewsGroupsAndQueuesOfOwnTenantOnly(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	const orders, queue = "/v1/topics/orders", "/v1/topics/orders/queues/billing"
	admin := b.loginAs(client.Access{Name: "ops", Roles: []string{"admin"}})
	create(t, b.admin, "orders", "log")
	b.expect(200, admin, "POST", orders+"/records", "one")
	b.expect(200, admin, "POST", queue+"/claim?wait=10s", "")
	b.expect(200, admin, "POST", orders+"/groups/audit/reset", `{"to":"start"}`)
	b.expect(204, admin, "PUT", "/v1/tenants/acme", "")
	b.expect(204, admin, "PUT", "/v1/access/shares?topic=default/default/orders&reader=acme", "")
	reader := b.loginAs(client.Access{Name: "oncall", Allow: []string{"read:*"}, Roles: []string{"monitor"}})
	guest := b.loginAs(client.Access{Name: "guest", Tenant: "acme", Allow: []string{"read:*", "read:default/default/orders"}})

	const shared = "/v1/topics/default%2Fdefault%2Forders"
	b.expect(200, guest, "GET", shared+"/records", "")
	for _, view := range []string{
		"/queues", "/queues/billing", "/queues/billing/dead", "/queues/billing/dead/reasons", "/queues/billing/records?state=leased",
		"/queues/billing/retries/reasons", "/groups", "/groups/audit",
	} {
		b.expect(200, reader, "GET", orders+view, "")
		b.expect(403, guest, "GET", shared+view, "")
	}
	b.expect(200, reader, "GET", orders+"/why?queue=billing", "")
	for action, body := range map[string]string{"/claim": "", "/pause": "", "/purge": "", "/dead/redrive": `{"all":true}`, "/dead/discard": `{"all":true}`} {
		b.expect(403, reader, "POST", queue+action, body)
	}
	for _, view := range []string{"", "/dead", "/dead/reasons", "/records?state=delayed"} {
		b.send(reader, "GET", orders+"/queues/typo"+view, nil)
	}
	if got := b.expect(200, reader, "GET", orders+"/queues", ""); strings.Contains(got, "typo") {
		t.Errorf("viewing created a queue: %s", got)
	}

	worker := b.loginAs(client.Access{Name: "worker", Allow: []string{"share:orders"}})
	wantList := func(login, query string, readers int, partial bool) {
		t.Helper()
		page := decode[struct {
			Readers []any
			Partial bool
		}](t, b.expect(200, login, "GET", "/v1/readers"+query, ""))
		if len(page.Readers) != readers || page.Partial != partial {
			t.Errorf("readers%s for %.6s: got %+v, want %d, partial %v", query, login, page, readers, partial)
		}
	}
	wantList(reader, "", 2, false)
	wantList(reader, "?search=ILL&names-only", 1, false)
	wantList(reader, "?search=rder", 2, false)
	wantList(guest, "", 0, false)
	wantList(worker, "", 2, true) // it must not learn whether other topics have readers
	create(t, b.admin, "acme/default/mail", "log")
	b.expect(200, admin, "POST", "/v1/topics/acme%2Fdefault%2Fmail/groups/g/reset", `{"to":"start"}`)
	wantList(reader, "", 2, true)
	wantList(admin, "", 3, false)
}

func TestConditionalCreateKeepsExistingIdentity(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	admin := b.loginAs(client.Access{Name: "ops", Roles: []string{"admin"}})
	b.expect(200, admin, "POST", "/v1/access/identities/shop", `{"allow":["write:orders"]}`, "If-None-Match", "*")
	before := b.expect(200, admin, "GET", "/v1/access/identities?prefix=shop", "")
	b.expect(412, admin, "POST", "/v1/access/identities/shop", `{"allow":["read:reports"]}`, "If-None-Match", "*")
	_, err := b.admin.Admin().CreateAccess(t.Context(), client.Access{Name: "shop", Allow: []string{"read:reports"}}, 0)
	if after := b.expect(200, admin, "GET", "/v1/access/identities?prefix=shop", ""); after != before || status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("got error %v, and the identity changed from %s to %s", err, before, after)
	}
}

func TestConsoleIgnoresCredentialsOfProxy(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	basic := "Basic " + base64.StdEncoding.EncodeToString([]byte("ops:proxy-password"))
	b.expect(401, "", "GET", "/v1/whoami", "", "Quire-Console", "1", "Authorization", basic)
	if audit, _ := os.ReadFile(filepath.Join(b.logs, "audit")); strings.Contains(string(audit), "log in") {
		t.Errorf("the proxy's password was audited as a login:\n%s", audit)
	}
	cookie := cookieHeaders(b.logIn(b.login("ann", "read:orders")))
	for header, want := range map[string]string{basic: "ann", "Bearer of.the.proxy": "ann", "Negotiate YQ==": "ann", "Bearer " + b.login("bob", "read:orders"): "bob"} {
		who := decode[struct{ Name string }](t, b.expect(200, "", "GET", "/v1/whoami", "", append(cookie, "Authorization", header)...))
		if who.Name != want {
			t.Errorf("with %.12s: logged in as %q, want %q", header, who.Name, want)
		}
	}
}

func TestViewerIsNotListedAsConsumer(t *testing.T) {
	t.Parallel()
	_, admin := secured(t)
	create(t, admin, "orders", "log")
	if _, err := admin.Queue("orders", "q").Claim(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	viewer := dial(t, grant(t, admin, "viewer", "share:orders"))
	_, describeErr := viewer.Queue("orders", "q").Describe(t.Context())
	_, deadErr := client.Collect(viewer.Queue("orders", "q").DeadLetters(t.Context()))
	_, listErr := client.Collect(viewer.Admin().Readers(t.Context(), ""))
	page, err := admin.Admin().Connections(t.Context(), client.ConnectionQuery{})
	if err := errors.Join(describeErr, deadErr, listErr, err); err != nil {
		t.Fatal(err)
	}
	consumes := map[string]bool{}
	for _, c := range page.Connections {
		consumes[c.Identity] = consumes[c.Identity] || len(c.Consumes) > 0
	}
	if want := map[string]bool{"admin": true, "viewer": false}; !maps.Equal(consumes, want) {
		t.Errorf("consumers: got %v, want %v", consumes, want)
	}
}

func TestViewNeedsShareHidesDeadLettersFromReader(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t, func(cfg *Config) { cfg.ViewNeedsShare = true })
	const orders = "/v1/topics/orders"
	create(t, b.admin, "orders", "log")
	worker := b.loginAs(client.Access{Name: "worker", Allow: []string{"write,share:orders"}})
	reader := b.loginAs(client.Access{Name: "oncall", Allow: []string{"read:*"}})
	job := decode[struct{ ID string }](t, b.expect(200, worker, "POST", orders+"/records?ids=true", "one"))
	b.expect(200, worker, "POST", orders+"/queues/billing/claim?wait=10s", "")

	b.expect(200, reader, "GET", orders+"/records", "")
	for _, view := range []string{
		"/queues", "/queues/billing", "/queues/billing/dead", "/queues/billing/dead/reasons", "/queues/billing/records?state=leased",
		"/queues/billing/jobs/" + job.ID, "/why?queue=billing", "/groups",
	} {
		b.expect(200, worker, "GET", orders+view, "")
		b.expect(403, reader, "GET", orders+view, "")
	}
	if got := b.expect(200, reader, "GET", "/v1/readers", ""); strings.Contains(got, "billing") || !strings.Contains(got, `"partial":true`) {
		t.Errorf("the reader's list: %s", got)
	}
	native := dial(t, grant(t, b.admin, "viewer", "read:orders"))
	var refusal error
	for _, refusal = range native.Queue("orders", "billing").DeadLetters(t.Context()) {
		break
	}
	if status.CodeOf(refusal) != status.NotPermitted {
		t.Errorf("listing the dead letters natively: %v", refusal)
	}
}
