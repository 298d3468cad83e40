package api_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
)

// remoteRoutes places everything on another node.
type remoteRoutes struct{}

func (remoteRoutes) Self() ident.StoreID { return ident.StoreID{1} }

func (remoteRoutes) Locate(wire.Subject) ([]api.RouteSpan, bool) {
	return []api.RouteSpan{{Node: api.RouteNode{Store: ident.StoreID{2}, Listen: "b:1", HTTP: "b:2"}}}, true
}

func TestRoutesNeedPermissionAndNoQuotaPerBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		backend := b.backend
		backend.Routes = remoteRoutes{}
		service := api.New(api.Config{Backend: backend, Guard: b.guard, Authenticate: b.guard.Login})
		for limit, routed := range map[string]bool{"topics": true, "connections": false, "write-bytes": false, "write-records": false, "read-bytes": false} {
			res, err := b.admin.Admin().Access(t.Context(), &quirev1.AccessRequest{
				Action: quirev1.AccessRequest_ACTION_CREATE, Name: limit, Allow: []string{"write:mine"}, Quota: map[string]uint64{limit: 10},
			})
			check(t, err)
			s, err := service.Login(tlsconf.Credentials{Login: res.Login})
			check(t, err)
			_, mine := s.Locate(wire.LeaderOf("mine"))
			_, other := s.Locate(wire.LeaderOf("other"))
			_, queue := s.Locate(wire.QueueOf("mine", "q"))
			if s.Close(); mine != routed || other || queue {
				t.Errorf("with a quota of %s, the client's topic has a route: %v; another topic: %v; a queue: %v", limit, mine, other, queue)
			}
		}
	})
}
