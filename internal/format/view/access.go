package view

import (
	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Whoami is the JSON form of a client's identity and permissions.
type Whoami struct {
	Name          string   `json:"name"`
	Tenant        string   `json:"tenant"`
	LoginRequired bool     `json:"login_required"`
	Method        string   `json:"method"`
	Expires       string   `json:"expires,omitempty"`
	Node          string   `json:"node"`
	Cluster       string   `json:"cluster"`
	Version       string   `json:"version"`
	Level         uint32   `json:"level"`
	HTTP          []string `json:"http"`
	// Permissions maps the name of each permission to whether the client has it. Topics holds such a map for
	// each topic.
	Permissions map[string]Permission            `json:"permissions"`
	Topics      map[string]map[string]Permission `json:"topics"`
}

// Permission reports whether a client has a permission, and otherwise what it lacks.
type Permission struct {
	Allowed bool   `json:"allowed"`
	Needs   string `json:"needs,omitempty"`
}

// WhoamiOf converts the native protocol's description of a client's identity to its JSON form.
func WhoamiOf(m *quirev1.WhoamiResponse) Whoami {
	w := Whoami{
		Name: m.Name, Tenant: m.Tenant, LoginRequired: m.Method != "none", Method: m.Method, Expires: jsonl.Micros(m.ExpiresUs),
		Node: m.Node, Cluster: m.Cluster, Version: m.Version, Level: m.Level, HTTP: jsonl.NonNil(m.Http),
		Permissions: map[string]Permission{}, Topics: map[string]map[string]Permission{},
	}
	for _, c := range m.Permissions {
		in := w.Permissions
		if c.Topic != "" {
			if w.Topics[c.Topic] == nil {
				w.Topics[c.Topic] = map[string]Permission{}
			}
			in = w.Topics[c.Topic]
		}
		in[c.Permission] = Permission{c.Allowed, c.Needs}
	}
	return w
}

// AccessPlan is the JSON form of the changes that an access file makes.
type AccessPlan struct {
	Changes []AccessChange `json:"changes"`
	// Unlisted holds the tenants, roles and identities that the access file does not list, and that applying it
	// with --prune would delete.
	Unlisted []AccessChange `json:"unlisted"`
	Plan     string         `json:"plan"`
	Applied  bool           `json:"applied"`
}

// AccessChange is the JSON form of the change of one tenant, role or identity.
type AccessChange struct {
	Action  string   `json:"action"`
	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Details []string `json:"details"`
}

// AccessPlanOf renders the result of an access file. applied is false for a dry run.
func AccessPlanOf(m *quirev1.AccessFileResponse, applied bool) AccessPlan {
	change := func(c *quirev1.AccessChange) AccessChange {
		return AccessChange{c.Action, c.Kind, c.Name, jsonl.NonNil(c.Details)}
	}
	return AccessPlan{each(m.Changes, change), each(m.Unlisted, change), m.Plan, applied}
}
