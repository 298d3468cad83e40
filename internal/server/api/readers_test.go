package api_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
)

func TestReaderListOmitsTopicsWithoutReadPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		_, err := b.admin.Admin().Access(t.Context(), &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		for _, topic := range []string{"orders", "secret", "acme/default/orders"} {
			b.createTopic(topic, &operation{})
			_, err := b.admin.Groups().Reset(t.Context(), &quirev1.ResetGroupRequest{Topic: topic, Group: "g"})
			check(t, err)
		}
		tenant, err := b.admin.Admin().Access(t.Context(), &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE, Name: "app", Tenant: "acme", Allow: []string{"share:*"},
		})
		check(t, err)
		for i, c := range []struct {
			login string
			want  []string
		}{
			{b.createIdentity(identity{right: "share"}, "orders"), []string{"orders"}},
			{b.createIdentity(identity{right: "read"}, "orders"), []string{"orders"}},
			{b.createIdentity(identity{right: "write"}, "orders"), nil},
			{tenant.Login, []string{"acme/default/orders"}},
			{b.createIdentity(identity{role: "admin"}, "orders"), []string{"acme/default/orders", "orders", "secret"}},
		} {
			s, err := b.service.Login(tlsconf.Credentials{Login: c.login})
			check(t, err)
			page, err := s.Admin().ListReaderLag(t.Context(), &quirev1.ListReaderLagRequest{})
			check(t, err)
			s.Close()
			var got []string
			for _, r := range page.Readers {
				got = append(got, r.Topic)
			}
			if slices.Sort(got); !slices.Equal(got, c.want) {
				t.Errorf("client %d sees the groups of %q, want %q", i, got, c.want)
			}
		}
	})
}
