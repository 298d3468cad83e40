package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// The operations on client connections.
var (
	ListClients = &Operation{
		Permission: MayMonitor, Frame: wire.TypeListClientsRequest,
		Route: "GET /v1/cluster/clients", Summary: "List the client connections of all nodes",
	}
	closeClient = bind(Operation{
		Permission: MayAdminister, Audit: "close client",
		Route: "DELETE /v1/cluster/clients/{client}", Summary: "Close a client connection of any node",
	}, handler[*quirev1.CloseClientRequest]{
		target:   func(m *quirev1.CloseClientRequest) *string { return new(truncated(m.Id, maxTopicNameBytes)) },
		fromPath: func(p Path) *quirev1.CloseClientRequest { return &quirev1.CloseClientRequest{Id: p("client")} },
		run: func(ctx context.Context, s *Session, m *quirev1.CloseClientRequest) (wire.Message, error) {
			return nil, s.service.closeClient(ctx, m)
		},
	})
)

// The sizes of a page of connections.
const (
	DefaultClientPage = 100
	MaxClientPage     = 1000
)

const (
	// clientsTimeout is how long a request waits for another node.
	clientsTimeout = 2 * time.Second
)

// clientID identifies a connection in the cluster. Its text is NODE:NUMBER, or only the number on a single node.
type clientID struct {
	node   string
	number uint64
}

func (id clientID) String() string {
	return strings.TrimPrefix(id.node+":", ":") + strconv.FormatUint(id.number, 36)
}

func parseClientID(text string) (id clientID, err error) {
	i := strings.LastIndexByte(text, ':')
	if id.number, err = strconv.ParseUint(text[i+1:], 36, 64); err != nil {
		return id, invalid("invalid client ID %q: use an ID from `quire cluster clients`", truncated(text, maxSoftwareBytes))
	}
	id.node = text[:max(i, 0)]
	return id, nil
}

// clientQuery is a validated ListClientsRequest.
type clientQuery struct {
	after                     clientID
	limit                     int
	identity, topic, protocol string
}

func parseClientQuery(m *quirev1.ListClientsRequest) (q clientQuery, err error) {
	q = clientQuery{limit: int(min(cmp.Or(m.Limit, DefaultClientPage), MaxClientPage)), identity: m.Identity, protocol: m.Protocol}
	if !slices.Contains([]string{"", Native, HTTP, RESP, KafkaProtocol}, m.Protocol) {
		return q, invalid("protocol must be %s, %s, %s or %s, got %q", Native, HTTP, RESP, KafkaProtocol, m.Protocol)
	}
	if m.Topic != "" {
		name, err := catalog.ParseName(m.Topic)
		if err != nil {
			return q, err
		}
		q.topic = name.Short()
	}
	if m.After != "" {
		q.after, err = parseClientID(m.After)
	}
	return q, err
}

func (q *clientQuery) matches(c *quirev1.ClientConnection) bool {
	return (q.identity == "" || c.Identity == q.identity) && (q.protocol == "" || c.Protocol == q.protocol) &&
		(q.topic == "" || slices.Contains(slices.Concat(c.Reads, c.Writes, c.Consumes), q.topic))
}

// ListClients returns a page of the connections of all nodes, ordered by node and then by age. A node that does not
// respond is reported in the response instead of failing the request.
func (a Admin) ListClients(ctx context.Context, m *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	if err := a.s.Authorize(ListClients.Permission, ""); err != nil {
		return nil, err
	}
	q, err := parseClientQuery(m)
	if err != nil {
		return nil, err
	}
	service := a.s.service
	cluster := service.directory()
	if len(cluster.Nodes) == 0 {
		return service.clients.ListLocalClients(m)
	}
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	pages, errs := make([]*quirev1.ListClientsResponse, len(cluster.Nodes)), make([]error, len(cluster.Nodes))
	var calls sync.WaitGroup
	for i, n := range cluster.Nodes {
		switch {
		case n.Name < q.after.node:
		case n.Name == cluster.Self:
			pages[i], errs[i] = service.clients.ListLocalClients(m)
		default:
			calls.Go(func() { pages[i], errs[i] = service.cfg.Cluster.ListClientsOn(ctx, n.Name, m) })
		}
	}
	calls.Wait()
	all := &quirev1.ListClientsResponse{Unreachable: map[string]string{}}
	more := false
	for i, page := range pages {
		if errs[i] != nil {
			all.Unreachable[cluster.Nodes[i].Name] = errs[i].Error()
			continue
		}
		all.Clients, more = append(all.Clients, page.GetClients()...), more || page.GetNext() != ""
	}
	// A node reports further connections only if it has returned a full page, so the combined list is not empty
	// here.
	if more || len(all.Clients) > q.limit {
		all.Clients = all.Clients[:min(len(all.Clients), q.limit)]
		all.Next = all.Clients[len(all.Clients)-1].Id
	}
	return all, nil
}

// ListLocalClients implements roster.Clients.
func (all *Clients) ListLocalClients(m *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error) {
	q, err := parseClientQuery(m)
	if err != nil {
		return nil, err
	}
	all.mu.Lock()
	open := slices.Collect(maps.Values(all.open))
	all.mu.Unlock()
	slices.SortFunc(open, func(a, b *Connection) int { return cmp.Compare(a.number, b.number) })
	page, self := &quirev1.ListClientsResponse{}, all.node
	for _, c := range open {
		if self == q.after.node && c.number <= q.after.number {
			continue
		}
		switch described := c.describe(self); {
		case described == nil || !q.matches(described):
		case len(page.Clients) == q.limit:
			page.Next = page.Clients[q.limit-1].Id
			return page, nil
		default:
			page.Clients = append(page.Clients, described)
		}
	}
	return page, nil
}

// describe returns the connection's entry in the ListClients response, or nil if its client has not logged in.
func (c *Connection) describe(node string) *quirev1.ClientConnection {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenant == "" {
		return nil
	}
	return &quirev1.ClientConnection{
		Id: clientID{node, c.number}.String(), Node: node, Protocol: c.info.Protocol, Address: c.info.Address,
		Identity: c.identity, Tenant: c.tenant, ConnectedUs: c.connected.UnixMicro(),
		Name: strings.ToValidUTF8(c.name, "\uFFFD"), Library: strings.ToValidUTF8(c.library, "\uFFFD"),
		Reads: c.topicsUsedWith(MayRead), Writes: c.topicsUsedWith(MayWrite), Consumes: c.topicsUsedWith(MayShare),
		MoreTopics: c.moreTopics.Load(),
	}
}

// topicsUsedWith returns the sorted names of the topics on which the connection has made requests that need the
// permission p.
func (c *Connection) topicsUsedWith(p Permission) (names []string) {
	for _, use := range c.usedTopics() {
		if use.used.Load()&(1<<p) == 0 {
			continue
		}
		if name, err := catalog.ParseName(use.topic); err == nil {
			names = append(names, name.Short())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// closeClient closes a connection of any node. It does not keep the client from connecting again.
func (s *Service) closeClient(ctx context.Context, m *quirev1.CloseClientRequest) error {
	id, err := parseClientID(m.Id)
	if err != nil {
		return err
	}
	if self := s.directory().Self; self == "" || id.node == "" || id.node == self {
		return s.clients.CloseLocalClient(m)
	}
	ctx, cancel := context.WithTimeout(ctx, clientsTimeout)
	defer cancel()
	err = s.cfg.Cluster.CloseClientOn(ctx, id.node, m)
	if err != nil && ctx.Err() != nil {
		return status.New(status.Timeout, "node %s did not respond within %v", id.node, clientsTimeout)
	}
	if status.CodeOf(err) == status.InvalidArgument { // the ID is well-formed, and a remote error has lost its cause
		return errNoClient(m.Id)
	}
	return err
}

// AuthorizeClose returns nil if the client may close all the given connections of this broker, which the caller must
// then do. A client may close the connections of its own identity. Any other connection needs the permission of
// closeClient, and is audited in the same way.
func (a Admin) AuthorizeClose(conns []*Connection) error {
	self := a.s.service.directory().Self
	for _, c := range conns {
		c.mu.Lock()
		own := c.identity == a.s.Name()
		c.mu.Unlock()
		if own {
			continue
		}
		if err := a.s.perform(closeClient, new(clientID{self, c.number}.String()), func() error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

func errNoClient(id string) error {
	return status.NewReason(status.ReasonObjectNotFound, "client connection %q not found: it may have ended; see `quire cluster clients`", id)
}

// CloseLocalClient implements roster.Clients.
func (all *Clients) CloseLocalClient(m *quirev1.CloseClientRequest) error {
	id, err := parseClientID(m.Id)
	if err != nil {
		return err
	}
	all.mu.Lock()
	c := all.open[id.number]
	all.mu.Unlock()
	if c == nil || id.node != all.node {
		return errNoClient(m.Id)
	}
	c.info.Close()
	return nil
}
