//go:build ci

package daemon

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/view"
)

// logIn exchanges a token for the login cookie.
func (b *httpsBroker) logIn(token string) *http.Cookie {
	b.t.Helper()
	resp := b.send("", "POST", "/v1/login", strings.NewReader(`{"token":"`+token+`"}`), "Quire-Console", "1")
	if resp.StatusCode != http.StatusOK || len(resp.Cookies()) != 1 {
		b.t.Fatalf("login: got %d with cookies %v", resp.StatusCode, resp.Cookies())
	}
	return resp.Cookies()[0]
}

func cookieHeaders(c *http.Cookie) []string {
	return []string{"Cookie", c.Name + "=" + c.Value, "Quire-Console", "1"}
}

func decode[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return v
}

func TestConsoleLogin(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	create(t, b.admin, "orders", "log")
	audit := func() string {
		text, _ := os.ReadFile(filepath.Join(b.logs, "audit"))
		return string(text)
	}

	// The page loads without a login, and its first request is not a failed one.
	b.expect(200, "", "GET", "/console/", "")
	b.expect(401, "", "GET", "/v1/whoami", "", "Quire-Console", "1")
	if strings.Contains(audit(), "log in") {
		t.Errorf("opening the console was audited as a login:\n%s", audit())
	}

	url := grant(t, b.admin, "ann", "read:orders")
	cookie := b.logIn(url)
	if !strings.HasPrefix(cookie.Name, "__Host-quire-") || !cookie.Secure || !cookie.HttpOnly || cookie.Path != "/" ||
		cookie.SameSite != http.SameSiteStrictMode || cookie.MaxAge < 43_000 || cookie.MaxAge > 43_200 {
		t.Errorf("cookie attributes: %s", cookie)
	}
	if !strings.Contains(audit(), "log in to console") {
		t.Errorf("the login was not audited:\n%s", audit())
	}
	withCookie := cookieHeaders(cookie)
	who := decode[view.Whoami](t, b.expect(200, "", "GET", "/v1/whoami?topic=orders&topic=other", "", withCookie...))
	if orders := who.Topics["orders"]; who.Name != "ann" || who.Method != "cookie" || !orders["read"].Allowed ||
		orders["write"] != (view.Permission{Needs: "the write permission on orders"}) || who.Topics["other"]["read"].Allowed ||
		who.Permissions["monitor"] != (view.Permission{Needs: "the monitor or admin role"}) {
		t.Errorf("whoami: %+v", who)
	}
	b.expect(200, "", "GET", "/v1/topics/orders/records", "", withCookie...)
	b.expect(403, "", "POST", "/v1/topics/orders/records", "x", withCookie...)

	// A cookie needs the header, cannot renew itself, and is not interchangeable with a read token.
	b.expect(401, "", "GET", "/v1/topics/orders/records", "", withCookie[:2]...)
	b.expect(403, "", "POST", "/v1/login", `{"token":"x"}`)
	b.expect(401, "", "POST", "/v1/login", `{}`, withCookie...)
	b.expect(401, "quire_read_"+cookie.Value, "GET", "/v1/topics/orders/records", "")
	second := b.login("ann")
	readToken := b.readToken(second, `{"topics":["orders"]}`)
	b.expect(401, "", "GET", "/v1/whoami", "", cookieHeaders(&http.Cookie{Name: cookie.Name, Value: strings.TrimPrefix(readToken, "quire_read_")})...)

	// Revoking the token ends its cookie, but not that of the identity's other token.
	other := b.logIn(second)
	identities, err := client.Collect(b.admin.Admin().Identities(t.Context()))
	if err != nil {
		t.Fatal(err)
	}
	if err := b.admin.Admin().Revoke(t.Context(), client.Access{Name: "ann"}, identities[1].Tokens[0].ID); err != nil {
		t.Fatal(err)
	}
	resp := b.send("", "GET", "/v1/whoami", nil, withCookie...)
	if resp.StatusCode != http.StatusUnauthorized || len(resp.Cookies()) != 1 || resp.Cookies()[0].MaxAge >= 0 {
		t.Errorf("after the revocation: got %d with cookies %v", resp.StatusCode, resp.Cookies())
	}
	b.expect(200, "", "GET", "/v1/whoami", "", cookieHeaders(other)...)

	resp = b.send("", "DELETE", "/v1/login", nil, cookieHeaders(other)...)
	if resp.StatusCode != http.StatusNoContent || len(resp.Cookies()) != 1 || resp.Cookies()[0].MaxAge >= 0 {
		t.Errorf("logout: got %d with cookies %v", resp.StatusCode, resp.Cookies())
	}
}

func TestAccessAndTenantsOverHTTP(t *testing.T) {
	t.Parallel()
	b := startHTTPSBroker(t)
	granted, err := b.admin.Admin().Grant(t.Context(), client.Access{Name: "ops", Roles: []string{"admin"}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	admin, _, _ := strings.Cut(strings.TrimPrefix(granted.URL, "quire://"), "@")
	wantBody := func(login, path, want string) {
		t.Helper()
		if got := b.expect(200, login, "GET", path, ""); !strings.Contains(got, want) {
			t.Errorf("GET %s: got %s, want %s", path, got, want)
		}
	}
	token := func(login, name, body string) string {
		return decode[struct{ Token string }](t, b.expect(200, login, "POST", "/v1/access/identities/"+name, body)).Token
	}

	b.expect(204, admin, "PUT", "/v1/tenants/acme", `{"quota":{"topics":5}}`)
	b.expect(204, admin, "PUT", "/v1/tenants/beta", "")
	b.expect(204, admin, "PATCH", "/v1/tenants/acme", `{"quota":{"storage":1024}}`)
	wantBody(admin, "/v1/tenants?max=1", `{"name":"acme","quota":{"storage":1024,"topics":5},"topics":0,"stored_bytes":0}`+"\n"+`{"type":"cursor","cursor":"acme"}`)
	wantBody(admin, "/v1/tenants?max=1&from=acme", `{"name":"beta",`)
	b.expect(204, admin, "PUT", "/v1/access/roles/readers", `{"allow":["read:*"]}`)
	wantBody(admin, "/v1/access/roles", `{"name":"readers","role":true,"allow":["read:*"]}`)

	boss := token(admin, "acme%2Fboss", `{"tenant":"acme","tenant_admin":true}`)
	shop := token(boss, "acme%2Fshop", `{"allow":["write:orders"],"expires":"1d"}`)
	wantBody(shop, "/v1/access/explain?permission=write&topic=orders", `"allowed":true`)
	b.expect(204, boss, "PUT", "/v1/access/shares?topic=orders&reader=beta", "")
	wantBody(admin, "/v1/access/shares", `{"topic":"acme/default/orders","reader":"beta"}`)
	b.expect(204, boss, "DELETE", "/v1/access/shares?topic=orders&reader=beta", "")
	if list := b.expect(200, boss, "GET", "/v1/access/identities", ""); strings.Count(list, "\n") != 2 || strings.Contains(list, "quire_") {
		t.Errorf("a tenant's administrator sees %s", list)
	}
	b.expect(403, shop, "GET", "/v1/access/identities", "")
	b.expect(403, boss, "POST", "/v1/access/identities/acme%2Froot", `{"roles":["admin"]}`)
	b.expect(403, boss, "PATCH", "/v1/tenants/acme", `{"quota":{"topics":0}}`)

	id := decode[struct{ Tokens []struct{ ID string } }](t, b.expect(200, boss, "GET", "/v1/access/identities?prefix=acme/s", "")).Tokens[0].ID
	b.expect(204, boss, "DELETE", "/v1/access/identities/acme%2Fshop/tokens/"+id, "")
	b.expect(401, shop, "GET", "/v1/whoami", "")
	for _, missing := range []string{
		"access/identities/acme%2Fshop/tokens/" + id, "access/identities/ann", "access/roles/writers", "cluster/clients/1",
	} {
		b.expect(404, admin, "DELETE", "/v1/"+missing, "")
	}
	b.expect(404, boss, "DELETE", "/v1/access/identities/admin", "")
	b.expect(409, admin, "DELETE", "/v1/tenants/acme", "")
	b.expect(204, admin, "DELETE", "/v1/tenants/beta", "")
}
