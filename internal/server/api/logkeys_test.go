package api_test

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

func TestDeleteInLogNeedsStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		admin := b.admin.Admin()
		_, err := admin.Access(ctx, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme", Quota: map[string]uint64{"storage": 1},
		})
		check(t, err)
		_, err = admin.CreateTopic(ctx, "acme/default/sums", api.CounterTopic, nil)
		check(t, err)
		_, err = admin.CreateTopic(ctx, "acme/default/log", api.LogTopic, map[string]string{"key-index": "true"})
		check(t, err)
		_, err = b.admin.Transactions().Commit(ctx, addsTo("fills the quota", "acme/default/sums"))
		check(t, err)
		res, err := admin.Access(ctx, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE, Name: "app", Tenant: "acme", Allow: []string{"write:sums", "write:log"},
		})
		check(t, err)
		s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
		check(t, err)
		defer s.Close()
		for topic, want := range map[string]status.Code{"sums": "", "log": status.Quota} {
			_, err := s.Keys().Write(ctx, api.KeyWrite{Topic: topic, Key: []byte("k"), Change: api.KeyDelete}, api.WriteOptions{})
			if status.CodeOf(err) != want {
				t.Errorf("delete in %s: %v, want %q", topic, err, want)
			}
		}
	})
}
