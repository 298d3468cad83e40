package httpfront

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// The sizes of a page of identities, roles, shares or tenants.
const (
	defaultEntryPage = 100
	maxEntryPage     = 1000
)

var entryPageParams = []param{
	{name: "max", description: "maximum number of entries, up to 1000 (default: 100)"},
	{name: "from", description: "cursor from the previous page"},
}

const (
	identityPath = "/v1/access/identities/{name}"
	rolePath     = "/v1/access/roles/{name}"
	sharesPath   = "/v1/access/shares"
	tenantPath   = "/v1/tenants/{name}"
)

// accessRoutes returns the routes of api.Admin.Access, which checks their permissions and audits them.
func accessRoutes() []route {
	type accessRequest = quirev1.AccessRequest
	listing := func(path, summary string, serve func(*request) error) route {
		query := append([]param{{name: "prefix", description: "return only entries whose name has this prefix"}}, entryPageParams...)
		return route{method: http.MethodGet, path: path, access: reads, summary: summary, serve: serve, query: query, responseBodies: []any{lineOf}}
	}
	change := func(method, path, summary string, serve func(*request) error, body ...any) route {
		r := route{method: method, path: path, access: administers, summary: summary, serve: serve, requestBodies: body}
		if path == sharesPath {
			r.query = []param{
				{name: "topic", description: "a topic, or a prefix followed by *"},
				{name: "reader", description: "the tenant that reads it"},
			}
		}
		return r
	}
	return []route{
		listing("/v1/access/identities", "List the identities with their permissions and token IDs", listAccess(false)),
		{
			method: http.MethodPost, path: identityPath, access: administers, conditional: true, serve: (*request).createIdentity,
			requestBodies: []any{identityRequest{}}, responseBodies: []any{identityResponse{}},
			summary: "Create an identity or issue another token for it; any permissions in the body replace its previous ones. " +
				"With If-None-Match: *, fail if it exists",
		},
		change(http.MethodPatch, identityPath, "Change the quotas of an identity", putQuota(quirev1.AccessRequest_ACTION_SET_QUOTA), quotaRequest{}),
		change(http.MethodDelete, identityPath, "Delete an identity", revoke(false)),
		change(http.MethodDelete, identityPath+"/tokens/{token}", "Revoke a token by its ID", revoke(false)),

		listing("/v1/access/roles", "List the roles", listAccess(true)),
		change(http.MethodPut, rolePath, "Create a role or replace its rules", (*request).putRole, roleRequest{}),
		change(http.MethodDelete, rolePath, "Delete a role", revoke(true)),

		listing(sharesPath, "List the topics that tenants share with each other", (*request).listShares),
		change(http.MethodPut, sharesPath, "Let another tenant read a topic", changeShare(quirev1.AccessRequest_ACTION_SHARE)),
		change(http.MethodDelete, sharesPath, "Stop sharing a topic", changeShare(quirev1.AccessRequest_ACTION_UNSHARE)),

		listing("/v1/tenants", "List the tenants with their usage and quotas", (*request).listTenants),
		change(http.MethodPut, tenantPath, "Create a tenant", putQuota(quirev1.AccessRequest_ACTION_CREATE_TENANT), quotaRequest{}),
		change(http.MethodPatch, tenantPath, "Change the quotas of a tenant", putQuota(quirev1.AccessRequest_ACTION_SET_TENANT_QUOTA), quotaRequest{}),
		change(http.MethodDelete, tenantPath, "Delete a tenant that has no topics and no identities", func(q *request) error {
			return q.changeAccess(&accessRequest{Action: quirev1.AccessRequest_ACTION_DELETE_TENANT})
		}),
		{
			method: http.MethodGet, path: "/v1/access/explain", access: reads, serve: (*request).explainAccess, responseBodies: []any{explanation{}},
			summary: "Check an identity's permission on a topic and return the deciding rule",
			query: []param{
				{name: "name", description: "the identity (default: the client's own)"},
				{name: "permission", description: "read, write, share or manage"},
				{name: "topic", description: "the topic, which need not exist"},
			},
		},
	}
}

// The bodies of requests and responses. Their fields match the JSON output of `quire access` and `quire tenant`.
type (
	roleRequest struct {
		Allow []string `json:"allow"`
	}
	quotaRequest struct {
		Quota map[string]uint64 `json:"quota,omitempty"`
	}
	permissions struct {
		Roles       []string          `json:"roles,omitempty"`
		Allow       []string          `json:"allow,omitempty"`
		External    bool              `json:"external,omitempty"`
		Tenant      string            `json:"tenant,omitempty"`
		Quota       map[string]uint64 `json:"quota,omitempty"`
		TenantAdmin bool              `json:"tenant_admin,omitempty"`
	}
	identityRequest struct {
		permissions
		Expires string `json:"expires,omitempty"`
	}
	identityResponse struct {
		Name  string `json:"name"`
		Token string `json:"token,omitempty"`
		Pin   string `json:"pin"`
	}
	identityInfo struct {
		Name string `json:"name"`
		Role bool   `json:"role,omitempty"`
		permissions
		Tokens []tokenInfo `json:"tokens,omitempty"`
	}
	tokenInfo struct {
		ID      string `json:"id"`
		Created string `json:"created"`
		Expires string `json:"expires,omitempty"`
		Used    string `json:"used,omitempty"`
	}
	shareInfo struct {
		Topic  string `json:"topic"`
		Reader string `json:"reader"`
	}
	tenantInfo struct {
		Name        string            `json:"name"`
		Quota       map[string]uint64 `json:"quota,omitempty"`
		Topics      uint64            `json:"topics"`
		StoredBytes uint64            `json:"stored_bytes"`
	}
	explanation struct {
		Allowed bool   `json:"allowed"`
		Why     string `json:"why"`
	}
)

func (q *request) callAccess(m *quirev1.AccessRequest) (*quirev1.AccessResponse, error) {
	q.w.Header().Set("Cache-Control", "no-store")
	return q.session.Admin().Access(q.Context(), m)
}

// changeAccess sends the request m for the identity, role or tenant that the URL path names, and responds with
// no content.
func (q *request) changeAccess(m *quirev1.AccessRequest) error {
	m.Name = q.pathValue("name")
	_, err := q.callAccess(m)
	return q.noContent(err)
}

func (q *request) createIdentity() error {
	var req identityRequest
	if err := q.decodeJSON(&req); err != nil {
		return err
	}
	switch match := &q.conditions.match; {
	case match.any:
		return invalid("%s %s does not support * in If-Match", q.Method, q.route.path)
	case match.present: // an identity has no ETag
		return preconditionFailed()
	}
	m := &quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_CREATE, Name: q.pathValue("name"), Allow: req.Allow, Roles: req.Roles, IfAbsent: q.conditions.noneMatch.any,
		External: req.External, Tenant: req.Tenant, Quota: req.Quota, TenantAdmin: req.TenantAdmin,
	}
	if req.Expires != "" {
		life, err := durationOf("expires", req.Expires)
		if err != nil {
			return err
		}
		if life != 0 && life < time.Second { // it would be rounded to 0, which means never
			return invalid("expires must be at least 1s, or 0 for a token that never expires, got %q", req.Expires)
		}
		m.ExpiresS = uint64(life / time.Second)
	}
	res, err := q.callAccess(m)
	if err != nil {
		return err
	}
	return q.writeJSON(identityResponse{m.Name, res.Login, res.Pin})
}

func (q *request) putRole() error {
	var req roleRequest
	if err := q.decodeJSON(&req); err != nil {
		return err
	}
	if len(req.Allow) == 0 { // an empty list would leave the rules of an existing role unchanged
		return invalid(`a role needs at least one rule, such as {"allow":["read:orders.*"]}`)
	}
	return q.changeAccess(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Role: true, Allow: req.Allow})
}

func putQuota(action quirev1.AccessRequest_Action) func(*request) error {
	return func(q *request) error {
		var req quotaRequest
		if err := q.decodeJSON(&req); err != nil {
			return err
		}
		return q.changeAccess(&quirev1.AccessRequest{Action: action, Quota: req.Quota})
	}
}

func revoke(role bool) func(*request) error {
	return func(q *request) error {
		return q.changeAccess(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_REVOKE, Role: role, Token: q.pathValue("token")})
	}
}

func changeShare(action quirev1.AccessRequest_Action) func(*request) error {
	return func(q *request) error {
		return q.changeAccess(&quirev1.AccessRequest{Action: action, Topic: q.query.Get("topic"), Tenant: q.query.Get("reader")})
	}
}

func (q *request) explainAccess() error {
	res, err := q.callAccess(&quirev1.AccessRequest{
		Action: quirev1.AccessRequest_ACTION_EXPLAIN, Name: q.query.Get("name"), Right: q.query.Get("permission"), Topic: q.query.Get("topic"),
	})
	if err != nil {
		return err
	}
	return q.writeJSON(explanation{res.Allowed, res.Why})
}

// listAccess returns the handler that lists either the roles or the identities.
func listAccess(roles bool) func(*request) error {
	return func(q *request) error {
		res, err := q.callAccess(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST})
		if err != nil {
			return err
		}
		all := slices.DeleteFunc(res.Identities, func(m *quirev1.Identity) bool { return m.Role != roles })
		return writeEntryPage(q, all, (*quirev1.Identity).GetName, identityInfoOf)
	}
}

func identityInfoOf(m *quirev1.Identity) any {
	info := identityInfo{Name: m.Name, Role: m.Role, permissions: permissions{m.Roles, m.Allow, m.External, m.Tenant, m.Quota, m.TenantAdmin}}
	for _, t := range m.Tokens {
		day, _, _ := strings.Cut(jsonl.Micros(t.UsedUs), "T") // the last use is accurate to a day
		info.Tokens = append(info.Tokens, tokenInfo{t.Id, jsonl.Micros(t.CreatedUs), jsonl.Micros(t.ExpiresUs), day})
	}
	return info
}

func (q *request) listShares() error {
	res, err := q.callAccess(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST_SHARES})
	if err != nil {
		return err
	}
	key := func(m *quirev1.Share) string { return m.Topic + "," + m.Reader }
	return writeEntryPage(q, res.Shares, key, func(m *quirev1.Share) any { return shareInfo{m.Topic, m.Reader} })
}

func (q *request) listTenants() error {
	res, err := q.callAccess(&quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_LIST_TENANTS})
	if err != nil {
		return err
	}
	return writeEntryPage(q, res.Tenants, (*quirev1.Tenant).GetName, func(m *quirev1.Tenant) any {
		return tenantInfo{m.Name, m.Quota, m.Topics, m.StoredBytes}
	})
}

// writeEntryPage responds with the page of a list that the query parameters "prefix", "from" and "max" select.
// The list is sorted by each item's key, which also serves as the pagination cursor.
func writeEntryPage[T any](q *request, all []T, key func(T) string, line func(T) any) error {
	limit, err := q.number("max", defaultEntryPage, maxEntryPage)
	if err != nil {
		return err
	}
	from, prefix, next := q.query.Get("from"), q.query.Get("prefix"), ""
	all = slices.DeleteFunc(all, func(e T) bool { return key(e) <= from || !strings.HasPrefix(key(e), prefix) })
	slices.SortFunc(all, func(a, b T) int { return strings.Compare(key(a), key(b)) })
	if len(all) > limit {
		all, next = all[:limit], key(all[limit-1])
	}
	lines := make([]any, len(all))
	for i, e := range all {
		lines[i] = line(e)
	}
	return q.writeEntries(lines, next)
}

// writeEntries responds with JSON Lines, followed by the cursor of the next page if there is one.
func (q *request) writeEntries(lines []any, next string) error {
	if next != "" {
		q.setCursorHeader(next)
		lines = append(lines, cursorInfo{"cursor", next})
	}
	return list(q, func() ([]any, bool, error) { return lines, false, nil })
}
