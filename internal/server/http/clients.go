package httpfront

import (
	"net"
	"net/http"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
)

// client is a connection that is registered with the service. Its requests run one at a time.
type client struct {
	*api.Connection
	userAgent string
}

// openSession logs in on the request's connection, which it registers on first use.
func (s *Server) openSession(r *http.Request, claim tlsconf.Credentials) (*api.Session, error) {
	nc := connOf(r)
	if nc == nil {
		return s.service.Login(claim)
	}
	known, _ := s.clients.Load(nc)
	c, _ := known.(*client)
	if c == nil {
		abort := func() { _ = eventloop.Abort(nc) } // fails only if the connection is already closed
		c = &client{Connection: s.service.Connect(api.ConnectionInfo{Protocol: api.HTTP, Address: r.RemoteAddr, Close: abort})}
		s.clients.Store(nc, c)
	}
	if agent := r.UserAgent(); agent != c.userAgent {
		c.userAgent = agent
		c.SetSoftware("", agent)
	}
	return c.Login(claim)
}

func (s *Server) forgetClient(nc net.Conn) {
	if c, ok := s.clients.LoadAndDelete(nc); ok {
		c.(*client).Disconnect()
	}
}

var listClientsRoute = route{
	serve: (*request).listClients, responseBodies: []any{lineOf},
	query: append([]param{
		{name: "identity", description: "return only the connections of this identity"},
		{name: "topic", description: "return only connections that have used this topic"},
		{name: "protocol", description: "return only connections of this protocol: native, http, redis or kafka"},
	}, entryPageParams...),
}

func (q *request) listClients() error {
	limit, err := q.number("max", api.DefaultClientPage, api.MaxClientPage)
	if err != nil {
		return err
	}
	page, err := q.session.Admin().ListClients(q.Context(), &quirev1.ListClientsRequest{
		After: q.query.Get("from"), Limit: uint32(limit),
		Identity: q.query.Get("identity"), Topic: q.query.Get("topic"), Protocol: q.query.Get("protocol"),
	})
	if err != nil {
		return err
	}
	return q.writeEntries(view.ClientLines(page), page.Next)
}
