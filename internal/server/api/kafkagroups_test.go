package api_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/state/kafkagroup"
	"github.com/quirelog/quire/status"
)

// kafkaUser is an identity's access to the Kafka group "g" of its tenant.
type kafkaUser struct {
	api.KafkaGroup
	t     *testing.T
	kafka api.Kafka
}

func (b *testBroker) kafkaUser(tenant, name string, allow ...string) kafkaUser {
	res, err := b.admin.Admin().Access(b.t.Context(), &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Tenant: tenant, Name: name, Allow: allow})
	check(b.t, err)
	s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
	check(b.t, err)
	b.t.Cleanup(s.Close)
	g, err := s.Kafka().Group("g")
	check(b.t, err)
	return kafkaUser{g, b.t, s.Kafka()}
}

func (u kafkaUser) join(protocolType string, topics ...string) (api.KafkaCaller, error) {
	member, res, err := u.Join(u.t.Context(), api.KafkaJoin{ProtocolType: protocolType, KafkaJoin: &peerpb.KafkaJoin{
		SessionTimeoutMs: 60_000, Protocols: []*peerpb.KafkaProtocol{{Name: "range"}}, Topics: topics,
	}})
	caller := api.KafkaCaller{Member: member, Generation: res.GetGeneration()}
	if err == nil {
		_, err = u.Sync(u.t.Context(), caller, "", "", nil)
	}
	return caller, err
}

func (u kafkaUser) commit(c api.KafkaCaller, topic string, offset int64) error {
	topics := []api.KafkaCommitted{{Topic: topic, Partitions: []api.KafkaCommittedOffset{{Offset: offset}}}}
	return errors.Join(u.Commit(u.t.Context(), c, api.KafkaStamp{}, topics), topics[0].Partitions[0].Err)
}

// sees returns what the identity can learn about the group.
func (u kafkaUser) sees() string {
	groups, err := u.kafka.Groups(u.t.Context(), func(string) bool { return true })
	check(u.t, err)
	offsets, err := u.AllOffsets(u.t.Context())
	check(u.t, err)
	res, _ := u.Describe(u.t.Context())
	return fmt.Sprintf("%d groups, %d offsets, %d members", len(groups), len(offsets), len(res.GetMembers()))
}

func TestKafkaGroupHasPermissionsOfItsTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		_, err := b.admin.Admin().Access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		for _, topic := range []string{"orders", "other", "acme/default/orders"} {
			_, err := b.admin.Admin().CreateTopic(ctx, topic, api.LogTopic, map[string]string{"partitions": "1"})
			check(t, err)
		}
		owner, colleague := b.kafkaUser("", "owner", "share:orders"), b.kafkaUser("", "colleague", "share:orders")
		viewer, stranger := b.kafkaUser("", "viewer", "read:orders"), b.kafkaUser("", "stranger", "share,manage:other")
		manager, foreign := b.kafkaUser("", "manager", "manage:orders"), b.kafkaUser("acme", "app", "share:*")
		refused := func(what string, err error) {
			t.Helper()
			if status.CodeOf(err) != status.NotPermitted {
				t.Errorf("%s got %v", what, err)
			}
		}
		second := func(_ any, err error) error { return err }

		refused("a viewer's join", second(viewer.join("consumer", "orders")))
		refused("a viewer's join without topics", second(viewer.join("consumer")))
		refused("a join with another protocol", second(owner.join("connect")))
		member, err := owner.join("consumer", "orders")
		check(t, err)
		check(t, owner.commit(member, "orders", 5))
		leave := []*peerpb.KafkaMember{{Id: member.Member}}
		refused("a stranger's join", second(stranger.join("consumer", "other")))
		refused("a stranger's removal of a member", second(stranger.Leave(ctx, leave)))
		refused("a viewer's commit", viewer.commit(member, "orders", 9))
		if err := colleague.commit(member, "orders", 9); !errors.Is(err, kafkagroup.ErrUnknownMember) {
			t.Errorf("a commit in the name of another identity's member got %v", err)
		}
		const nothing, all = "0 groups, 0 offsets, 0 members", "1 groups, 1 offsets, 1 members"
		if got := []string{owner.sees(), viewer.sees(), stranger.sees(), foreign.sees()}; !slices.Equal(got, []string{all, all, nothing, nothing}) {
			t.Errorf("the owner, a viewer, a stranger and another tenant see %q", got)
		}
		check(t, second(foreign.join("consumer", "orders")))
		check(t, owner.Heartbeat(ctx, member))

		check(t, second(owner.Leave(ctx, leave)))
		refused("a stranger's commit", stranger.commit(api.KafkaCaller{Generation: -1}, "other", 1))
		refused("the owner's deletion", owner.Delete(ctx))
		b.meter.Store(new(quota.Meter))
		b.outcome("")
		refused("a stranger's deletion", stranger.Delete(ctx))
		check(t, manager.Delete(ctx))
		synctest.Wait()
		want := []authz.Event{
			{Who: "stranger", Action: "manage", About: "orders", Code: status.NotPermitted},
			{Who: "manager", Action: "delete kafka group", About: "kafka.groups", Code: "ok"},
		}
		if got := b.outcome("").Audit; !slices.Equal(got, want) {
			t.Errorf("the audit log has %+v", got)
		}
	})
}

func TestKafkaGroupIsShownOverHTTPAndNativeProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		_, err := b.admin.Admin().CreateTopic(ctx, "orders", api.LogTopic, map[string]string{"partitions": "2"})
		check(t, err)
		check(t, b.kafkaUser("", "owner", "share:orders").commit(api.KafkaCaller{Generation: -1}, "orders", 0))
		for right, visible := range map[string]bool{"read": true, "write": false} {
			login := b.createIdentity(identity{right: right}, "orders")
			for path, want := range map[string]string{
				"/v1/readers":                         `"kind":"kafka-group","name":"g"`,
				"/v1/readers?kind=group,kafka-group":  `"state":"Empty"`,
				"/v1/topics/orders/kafka-groups/g":    `"uncommitted_partitions":1`,
				"/v1/topics/orders/why?kafka-group=g": `"cause":"no_members"`,
			} {
				if body := b.get(login, path); strings.Contains(body, want) != visible {
					t.Errorf("with %s, %s returned %s", right, path, body)
				}
			}
			if body := b.get(login, "/v1/readers?kind=group"); strings.Contains(body, "kafka") {
				t.Errorf("the native groups are %s", body)
			}
			code, _ := b.sendNative(login, "orders", &operation{
				frame: wire.TypeDescribeGroupRequest, message: &quirev1.DescribeGroupRequest{Group: "g", Kafka: true},
			})
			if (code == "") != visible {
				t.Errorf("with %s, describing the group returned %q", right, code)
			}
		}
	})
}

func (b *testBroker) get(login, path string) string {
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, "http://broker"+path, nil)
	check(b.t, err)
	req.Header.Set("Authorization", "Bearer "+login)
	dial := func(context.Context, string, string) (net.Conn, error) { return b.http.dial(), nil }
	resp, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	check(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	check(b.t, err)
	return string(body)
}

// startWithKafkaTopics starts a broker with the partitioned topics orders and old.
func startWithKafkaTopics(t *testing.T) *testBroker {
	b := startBroker(t)
	for _, topic := range []string{"orders", "old"} {
		_, err := b.admin.Admin().CreateTopic(t.Context(), topic, api.LogTopic, map[string]string{"partitions": "1"})
		check(t, err)
	}
	return b
}

// consume joins the group, commits in each topic and leaves.
func (u kafkaUser) consume(topics ...string) error {
	member, err := u.join("consumer", topics...)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		check(u.t, u.commit(member, topic, 1))
	}
	_, err = u.Leave(u.t.Context(), []*peerpb.KafkaMember{{Id: member.Member}})
	return err
}

func TestFormerTopicKeepsOnlyStrangersOutOfKafkaGroup(t *testing.T) {
	outside := api.KafkaCaller{Generation: -1}
	for name, consume := range map[string]func(kafkaUser, ...string) error{
		"member": kafkaUser.consume,
		"self-assigned": func(u kafkaUser, topics ...string) (err error) {
			for _, topic := range topics {
				err = errors.Join(err, u.commit(outside, topic, 1))
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startWithKafkaTopics(t)
				app, stranger := b.kafkaUser("", "app", "share:orders", "share:old"), b.kafkaUser("", "stranger", "share:orders")
				check(t, consume(app, "orders", "old"))
				g, err := b.admin.Kafka().Group("g")
				check(t, err)
				check(t, kafkaUser{g, t, b.admin.Kafka()}.commit(outside, "orders", 1))
				app = b.kafkaUser("", "app", "share:orders")
				check(t, consume(app, "orders"))
				if denied, ok := errors.AsType[*api.KafkaScopeError](consume(stranger, "orders")); !ok || !strings.HasSuffix(denied.Topic, "old") {
					t.Errorf("another identity without the former topic got %v", denied)
				}
				if err := consume(app, "old"); err == nil {
					t.Error("the application can still read its former topic")
				}
			})
		})
	}
}

func TestKafkaMemberIsRemovedWhenItLosesPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startWithKafkaTopics(t)
		app := b.kafkaUser("", "app", "share:orders", "share:old")
		member, err := app.join("consumer", "orders", "old")
		check(t, err)
		check(t, app.Heartbeat(t.Context(), member))
		app = b.kafkaUser("", "app", "share:orders", "read:old")
		if err := app.Heartbeat(t.Context(), member); status.CodeOf(err) != status.NotPermitted {
			t.Errorf("the heartbeat got %v", err)
		}
		if got := app.sees(); !strings.HasSuffix(got, " 0 members") {
			t.Errorf("there are %s", got)
		}
	})
}

func TestResetOfKafkaGroupIsAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startWithKafkaTopics(t)
		app, operator := b.kafkaUser("", "app", "share:orders"), b.kafkaUser("", "operator", "share:orders")
		b.meter.Store(new(quota.Meter))
		synctest.Wait()
		b.outcome("")
		check(t, app.consume("orders"))
		check(t, operator.commit(api.KafkaCaller{Generation: -1}, "orders", 9))
		synctest.Wait()
		want := []authz.Event{{Who: "operator", Action: "reset kafka offsets", About: "orders", Code: "ok"}}
		if got := b.outcome("").Audit; !slices.Equal(got, want) {
			t.Errorf("the audit log has %+v", got)
		}
	})
}

func TestKafkaGroupIsHiddenFromReaderOfOneTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startWithKafkaTopics(t)
		check(t, b.kafkaUser("", "app", "share:*").consume("orders", "old"))
		login := b.createIdentity(identity{right: "read"}, "orders")
		for path, want := range map[string]string{
			"/v1/readers":                         `"readers":[]`,
			"/v1/topics/orders/kafka-groups/g":    "not_permitted",
			"/v1/topics/orders/why?kafka-group=g": "not_permitted",
		} {
			if body := b.get(login, path); !strings.Contains(body, want) || strings.Contains(body, `old"`) {
				t.Errorf("%s returned %s", path, body)
			}
		}
		code, _ := b.sendNative(login, "orders", &operation{
			frame: wire.TypeDescribeGroupRequest, message: &quirev1.DescribeGroupRequest{Group: "g", Kafka: true},
		})
		if code != status.NotPermitted {
			t.Errorf("describing the group returned %q", code)
		}
	})
}

func TestLateKafkaCommitOfSameConnectionDoesNotRewind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		_, err := b.admin.Admin().CreateTopic(ctx, "orders", api.LogTopic, map[string]string{"partitions": "1"})
		check(t, err)
		u := b.kafkaUser("", "app", "share,manage:orders")
		member, err := u.join("consumer", "orders")
		check(t, err)
		connected := b.service.Now()
		commit := func(sequence uint64, offset int64) error {
			topics := []api.KafkaCommitted{{Topic: "orders", Partitions: []api.KafkaCommittedOffset{{Offset: offset}}}}
			return u.Commit(ctx, member, api.KafkaStamp{Connected: connected, Sequence: sequence}, topics)
		}
		check(t, commit(2, 30))
		if err := commit(1, 20); err == nil {
			t.Error("an earlier commit has lowered the offset of a later one")
		}
		check(t, commit(3, 5))
	})
}
