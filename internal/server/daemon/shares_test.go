//go:build ci

package daemon

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// identity creates an identity and logs in as it.
func (u *user) identity(who client.Access) *user {
	u.t.Helper()
	granted, err := u.Admin().Grant(u.t.Context(), who, 0)
	must(u.t, err)
	return newUser(u.t, u.at, granted.URL)
}

func TestSharedTopicIsReadOnlyAndRevocable(t *testing.T) {
	admin := administrator(t)
	admin.tenant("acme", nil)
	admin.tenant("beta", nil)
	betaAdmin := admin.identity(client.Access{Name: "beta/admin", Tenant: "beta", TenantAdmin: true})
	create(t, betaAdmin.Client, "orders", "log") // an empty topic with the same short name
	for tenant, owner := range map[string]*user{
		"default": admin, "acme": admin.identity(client.Access{Name: "acme/admin", Tenant: "acme", TenantAdmin: true}),
	} {
		create(t, owner.Client, "orders", "log")
		create(t, owner.Client, "secret", "log")
		owner.http(200, "POST", "/v1/topics/orders/records", "shared-record")
		share, orders := client.TopicShare{Topic: "orders", Reader: "beta"}, tenant+"/default/orders"
		must(t, owner.Admin().ShareTopic(t.Context(), share))
		reader := betaAdmin.identity(client.Access{Name: "beta/" + tenant, Allow: []string{"read:" + tenant + "/*", "read:*"}})

		got, err := reader.Fetch(t.Context(), orders, client.FromStart())
		if err != nil || len(got.Records) != 1 {
			t.Fatalf("fetch %s: %v, %v", orders, got, err)
		}
		for right, operations := range requests() {
			for name, do := range operations {
				if err := do(t.Context(), reader.Client, orders); (status.CodeOf(err) == status.NotPermitted) != (right != "read" || name == "groups") {
					t.Errorf("%s on %s: %v", name, orders, err)
				}
				if err := do(t.Context(), reader.Client, tenant+"/default/secret"); status.CodeOf(err) != status.TopicNotFound {
					t.Errorf("%s on an unshared topic: %v", name, err)
				}
			}
		}
		path := "/v1/topics/" + strings.ReplaceAll(orders, "/", "%2F")
		reader.http(200, "GET", path, "")
		var minted struct{ Token string }
		body, _ := reader.http(200, "POST", "/v1/read-tokens", `{"topics":["`+orders+`"]}`)
		must(t, json.Unmarshal([]byte(body), &minted))
		browser := &user{t: t, at: reader.at, trust: reader.trust, login: minted.Token}
		for _, u := range []*user{reader, browser} {
			if body, _ := u.http(200, "GET", path+"/records", ""); !strings.Contains(body, "shared-record") {
				t.Errorf("read %s over HTTP: %s", orders, body)
			}
		}

		must(t, owner.Admin().UnshareTopic(t.Context(), share))
		browser.http(404, "GET", path+"/records", "")
		eventually(t, func() bool {
			_, err := reader.Fetch(t.Context(), orders, client.FromStart())
			return status.CodeOf(err) == status.TopicNotFound
		})
	}
	eventually(t, func() bool {
		log, _ := admin.http(200, "GET", "/v1/topics/_quire.audit/records", "")
		return strings.Contains(log, "unshare topics") && strings.Contains(log, "orders with beta") && strings.Contains(log, "beta/admin")
	})
}
