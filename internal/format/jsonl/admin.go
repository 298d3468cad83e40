package jsonl

import (
	"time"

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
		Name: m.Name, Tenant: m.Tenant, LoginRequired: m.Method != "none", Method: m.Method, Expires: Micros(m.ExpiresUs),
		Node: m.Node, Cluster: m.Cluster, Version: m.Version, Level: m.Level, HTTP: NonNil(m.Http),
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

// Micros formats a Unix time in microseconds like Time. It returns "" for 0.
func Micros(us int64) string {
	if us == 0 {
		return ""
	}
	return Time(time.UnixMicro(us))
}

// NonNil returns list, or an empty slice for nil, so that JSON shows [] instead of null.
func NonNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// Problem is the JSON form of a condition of the cluster that needs attention.
type Problem struct {
	Kind     string `json:"kind"`
	Severity string `json:"severity"`
	Summary  string `json:"summary"`
	Cause    string `json:"cause"`
	Remedy   string `json:"remedy"`
	Node     string `json:"node,omitempty"`
	Topic    string `json:"topic,omitempty"`
}

// Severity returns "critical" or "warning", for use in Problem.Severity.
func Severity(critical bool) string {
	if critical {
		return "critical"
	}
	return "warning"
}

// NodeUsage is the JSON form of a node's disk space and traffic counters.
type NodeUsage struct {
	Node            string `json:"node"`
	Started         string `json:"started"`
	DiskFreeBytes   uint64 `json:"disk_free_bytes"`
	DiskSizeBytes   uint64 `json:"disk_size_bytes"`
	AppendedRecords uint64 `json:"appended_records"`
	AppendedBytes   uint64 `json:"appended_bytes"`
	FetchedRecords  uint64 `json:"fetched_records"`
	FetchedBytes    uint64 `json:"fetched_bytes"`
}

// Client is the JSON form of a client connection. Type is "client".
type Client struct {
	Type       string   `json:"type"`
	ID         string   `json:"id"`
	Node       string   `json:"node"`
	Protocol   string   `json:"protocol"`
	Identity   string   `json:"identity"`
	Tenant     string   `json:"tenant"`
	Address    string   `json:"address"`
	Name       string   `json:"name"`
	Library    string   `json:"library"`
	Connected  string   `json:"connected"`
	Reads      []string `json:"reads"`
	Writes     []string `json:"writes"`
	Consumes   []string `json:"consumes"`
	MoreTopics bool     `json:"more_topics"`
}

// Unreachable is a placeholder in a list of clients, for a node that did not respond. Type is "unreachable".
type Unreachable struct {
	Type  string `json:"type"`
	Node  string `json:"node"`
	Error string `json:"error"`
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
