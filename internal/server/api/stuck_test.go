package api_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/status"
)

// stuckBackend describes every group and queue as waiting for one topic.
type stuckBackend struct {
	api.CoordinatorBackend
	topic string
}

func (b *stuckBackend) Handle(_ context.Context, t wire.Type, _ wire.Message) (wire.Message, error) {
	stuck := &quirev1.StuckTransactions{Topic: b.topic, WaitedMs: 9000, Error: "no quorum for " + b.topic}
	if t == wire.TypeDescribeGroupRequest {
		return &quirev1.DescribeGroupResponse{Stuck: stuck}, nil
	}
	return &quirev1.DescribeQueueResponse{Stuck: stuck}, nil
}

func TestWhyNamesOnlyVisibleTopicsOfStuckTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		admin := b.admin.Admin()
		_, err := admin.Access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		_, err = admin.CreateTopic(ctx, "acme/default/jobs", api.LogTopic, nil)
		check(t, err)
		res, err := admin.Access(ctx, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE, Name: "app", Tenant: "acme", Allow: []string{"share:jobs", "write:sums"},
		})
		check(t, err)
		backend, all := &stuckBackend{CoordinatorBackend: b.backend.Coordinator}, b.backend
		all.Coordinator = backend
		s, err := api.New(api.Config{Backend: all, Guard: b.guard, Authenticate: b.guard.Login}).Login(tlsconf.Credentials{Login: res.Login})
		check(t, err)
		defer s.Close()
		// "sums" is the default tenant's topic.
		for topic, visible := range map[string]bool{"acme/default/sums": true, "acme/default/hidden": false, "other/default/sums": false, "sums": false} {
			backend.topic = topic
			for _, why := range []func(context.Context, string, string) (api.Diagnosis, error){s.Queues().Why, s.Groups().Why} {
				got, err := why(ctx, "jobs", "r")
				if err != nil || got.Cause != diagnosis.StuckTransactions || strings.Contains(got.What+got.Do, topic) != visible {
					t.Errorf("%s: got %+v, %v; want stuck transactions, with the name only if it is visible (%v)", topic, got, err, visible)
				}
			}
		}
	})
}

func TestMessageIDNeedsStorageEvenForDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		admin := b.admin.Admin()
		_, err := admin.Access(ctx, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme", Quota: map[string]uint64{"storage": 1},
		})
		check(t, err)
		_, err = admin.CreateTopic(ctx, "acme/default/sums", api.CounterTopic, nil)
		check(t, err)
		_, err = b.admin.Transactions().Commit(ctx, addsTo("fills the quota", "acme/default/sums"))
		check(t, err)
		res, err := admin.Access(ctx, &quirev1.AccessRequest{
			Action: quirev1.AccessRequest_ACTION_CREATE, Name: "app", Tenant: "acme", Allow: []string{"write:sums"},
		})
		check(t, err)
		s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
		check(t, err)
		defer s.Close()
		req := addsTo("id", "sums")
		req.Effects[0].Kind, req.Effects[0].Delta = quirev1.Effect_KIND_DELETE, 0
		if _, err := s.Transactions().Commit(ctx, req); status.CodeOf(err) != status.Quota {
			t.Errorf("got %v, want quota", err)
		}
	})
}
