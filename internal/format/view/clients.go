package view

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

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

// ClientLines renders pages of connections as a Client for each connection, followed by an Unreachable for each node that
// did not respond.
func ClientLines(pages ...*quirev1.ListClientsResponse) (lines []any) {
	unreachable := map[string]string{}
	for _, page := range pages {
		maps.Copy(unreachable, page.Unreachable)
		for _, c := range page.Clients {
			lines = append(lines, Client{
				Type: "client", ID: c.Id, Node: c.Node, Protocol: c.Protocol, Identity: c.Identity, Tenant: c.Tenant, Address: c.Address,
				Name: c.Name, Library: c.Library, Connected: jsonl.Micros(c.ConnectedUs),
				Reads: jsonl.NonNil(c.Reads), Writes: jsonl.NonNil(c.Writes), Consumes: jsonl.NonNil(c.Consumes), MoreTopics: c.MoreTopics,
			})
		}
	}
	for _, node := range slices.Sorted(maps.Keys(unreachable)) {
		lines = append(lines, Unreachable{Type: "unreachable", Node: node, Error: unreachable[node]})
	}
	return lines
}
