package api_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// addsTo returns a transaction without an input that adds 1 to the key "k" of each topic.
func addsTo(id string, topics ...string) *quirev1.CommitRequest {
	req := &quirev1.CommitRequest{MessageId: []byte(id)}
	for i, topic := range topics {
		req.Targets = append(req.Targets, &quirev1.Target{Topic: topic, Id: []byte("ignored")})
		req.Effects = append(req.Effects, &quirev1.Effect{Kind: quirev1.Effect_KIND_ADD, Target: uint32(i), Key: []byte("k"), Delta: 1})
	}
	return req
}

func TestTransactionNeedsPermissionOnEveryTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		admin := b.admin.Admin()
		_, err := admin.Access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		for _, name := range []string{"sums", "readable", "hidden", "acme/default/sums"} {
			_, err := admin.CreateTopic(ctx, name, api.CounterTopic, nil)
			check(t, err)
		}
		login := func(tenant string) api.Transactions {
			res, err := admin.Access(ctx, &quirev1.AccessRequest{
				Action: quirev1.AccessRequest_ACTION_CREATE, Name: "app" + tenant, Tenant: tenant,
				Allow: []string{"write:sums", "write:absent", "read:readable"},
			})
			check(t, err)
			s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
			check(t, err)
			t.Cleanup(s.Close)
			return s.Transactions()
		}
		app, tenant := login(""), login("acme")

		messages := map[string]string{}
		for topic, want := range map[string]status.Code{
			"readable": status.NotPermitted, "hidden": status.TopicNotFound, "absent": status.TopicNotFound, "acme/default/sums": status.TopicNotFound,
		} {
			_, err := app.Commit(ctx, addsTo("id", "sums", topic))
			if status.CodeOf(err) != want || !strings.HasPrefix(err.Error(), "effect 2 (add): ") {
				t.Errorf("%s: got %v, want %s for effect 2", topic, err, want)
			}
			messages[topic] = strings.ReplaceAll(fmt.Sprint(err), topic, "NAME")
		}
		if messages["hidden"] != messages["absent"] {
			t.Errorf("the errors reveal which topic exists: %q and %q", messages["hidden"], messages["absent"])
		}

		// Two names of one topic may be mixed, and the message IDs of two tenants are independent.
		for _, c := range []struct {
			by     api.Transactions
			topics []string
			stored string
		}{{app, []string{"sums", "default/default/sums"}, "sums"}, {tenant, []string{"sums"}, "acme/default/sums"}} {
			_, err := c.by.Commit(ctx, addsTo("id", c.topics...))
			check(t, err)
			if v, err := b.admin.Keys().Read(ctx, api.KeyRead{Topic: c.stored, Key: []byte("k"), Sum: true}); err != nil || v.Sum != int64(len(c.topics)) {
				t.Errorf("%s has the sum %d, %v; want %d", c.stored, v.Sum, err, len(c.topics))
			}
		}

		for name, spoil := range map[string]func(*quirev1.CommitRequest){
			"no input":       func(r *quirev1.CommitRequest) { r.MessageId = nil },
			"two inputs":     func(r *quirev1.CommitRequest) { r.Receipts = []string{"r"} },
			"unknown target": func(r *quirev1.CommitRequest) { r.Effects[0].Target = 1 },
			"no kind":        func(r *quirev1.CommitRequest) { r.Effects[0].Kind = 0 },
		} {
			req := addsTo("other", "sums")
			spoil(req)
			if _, err := app.Commit(ctx, req); status.CodeOf(err) != status.InvalidArgument {
				t.Errorf("%s: got %v, want invalid_argument", name, err)
			}
		}
	})
}
