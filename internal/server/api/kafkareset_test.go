package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/status"
)

func (b *testBroker) sessionOf(tenant, name string, allow ...string) *api.Session {
	res, err := b.admin.Admin().Access(b.t.Context(), &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE, Tenant: tenant, Name: name, Allow: allow})
	check(b.t, err)
	s, err := b.service.Login(tlsconf.Credentials{Login: res.Login})
	check(b.t, err)
	b.t.Cleanup(s.Close)
	return s
}

// resetKafka resets the Kafka group "g", and returns the changes or the error's code.
func resetKafka(t *testing.T, s *api.Session, topic string, m *quirev1.ResetKafkaGroupRequest) string {
	m.Topic, m.Group = topic, "g"
	res, err := s.Groups().ResetKafka(t.Context(), m)
	if err != nil {
		return string(status.CodeOf(err))
	}
	text := fmt.Sprintf("+%d -%d", res.Effect.Skipped, res.Effect.Repeated)
	for _, p := range res.Partitions {
		text += fmt.Sprintf(" %d@%d", p.Partition, p.Offset)
	}
	return text
}

func toEnd() *quirev1.Start { return &quirev1.Start{At: &quirev1.Start_End{End: true}} }

func TestKafkaGroupIsResetAndShownByPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startBroker(t), t.Context()
		_, err := b.admin.Admin().CreateTopic(ctx, "orders", api.LogTopic, map[string]string{"partitions": "2"})
		check(t, err)
		batches := []api.KafkaBatch{kafkaBatch("orders", 0, 0), kafkaBatch("orders", 1, 0), kafkaBatch("orders", 1, 1), kafkaBatch("orders", 1, 2)}
		for _, res := range produceKafka(ctx, b.admin.Kafka(), batches) {
			check(t, res.Err)
		}
		type request = quirev1.ResetKafkaGroupRequest
		atTime := func(us int64) *quirev1.Start { return &quirev1.Start{At: &quirev1.Start_TimeUs{TimeUs: us}} }
		for i, step := range []struct {
			m    *request
			want string
		}{
			{&request{Start: toEnd(), DryRun: true}, "+4 -0 0@1 1@3"},
			{&request{Start: toEnd()}, "+4 -0 0@1 1@3"},
			{&request{Start: atTime(1_000_000)}, "+0 -4 0@0 1@0"}, // the records' own time
			{&request{Start: atTime(1_001_000), Partitions: []int32{1, 1}}, "+3 -0 1@3"},
			{&request{Offset: new(int64(1)), Partitions: []int32{1}}, "+0 -2 1@1"},
			{&request{Offset: new(int64(2))}, "invalid_argument"},
			{&request{Offset: new(int64(-1))}, "invalid_argument"},
			{&request{Start: toEnd(), Partitions: []int32{2}}, "invalid_argument"},
			{&request{Start: toEnd(), Offset: new(int64(0))}, "invalid_argument"},
			{&request{Start: &quirev1.Start{At: &quirev1.Start_Cursor{Cursor: "c"}}}, "invalid_argument"},
			{&request{}, "invalid_argument"},
		} {
			if got := resetKafka(t, b.admin, "orders", step.m); got != step.want {
				t.Errorf("step %d returned %q, want %q", i, got, step.want)
			}
		}
		login := b.createIdentity(identity{right: "read"}, "orders")
		for path, want := range map[string]string{
			"/v1/topics/orders/kafka-groups/g":         `{"partition":1,"offset":1,"start_offset":0,"end_offset":3,"lag_records":2}`,
			"/v1/topics/orders/kafka-groups/g/history": `"lag_records":3`,
			"/v1/topics/orders/records?last=4":         `"kafka":{"partition":1,"offset":2}`,
		} {
			if body := b.get(login, path); !strings.Contains(body, want) {
				t.Errorf("%s returned %s", path, body)
			}
		}
	})
}

func TestKafkaResetHasRulesOfOffsetCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startWithKafkaTopics(t), t.Context()
		_, err := b.admin.Admin().Access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		_, err = b.admin.Admin().CreateTopic(ctx, "acme/default/orders", api.LogTopic, map[string]string{"partitions": "1"})
		check(t, err)
		app, operator := b.kafkaUser("", "app", "share:*"), b.sessionOf("", "operator", "share:*")
		check(t, app.consume("orders", "old"))
		expect := func(s *api.Session, topic, want string) {
			t.Helper()
			for _, dryRun := range []bool{true, false} {
				if got := resetKafka(t, s, topic, &quirev1.ResetKafkaGroupRequest{Start: toEnd(), DryRun: dryRun}); got != want {
					t.Errorf("%s got %q with dry run %v, want %q", s.Name(), got, dryRun, want)
				}
			}
		}
		expect(b.sessionOf("", "manager", "read,manage:*"), "orders", "not_permitted")
		expect(b.sessionOf("", "partial", "share:orders"), "orders", "not_permitted")
		expect(b.admin, "acme/default/orders", "invalid_name")
		expect(b.sessionOf("acme", "foreign", "share:*"), "orders", "+0 -0 0@0")

		b.meter.Store(new(quota.Meter))
		synctest.Wait()
		b.outcome("")
		expect(operator, "orders", "+0 -0 0@0")
		synctest.Wait()
		want := []authz.Event{{Who: "operator", Action: "reset kafka offsets", About: "orders", Code: "ok"}}
		if got := b.outcome("").Audit; !slices.Equal(got, want) {
			t.Errorf("the audit log has %+v", got)
		}

		_, err = app.join("consumer", "orders")
		check(t, err)
		expect(operator, "orders", "condition_failed")
		code, _ := b.sendNative(b.createIdentity(identity{right: "read"}, "orders"), "orders", &operation{
			frame: wire.TypeReaderHistoryRequest, message: &quirev1.ReaderHistoryRequest{Group: "g", Kafka: true},
		})
		if code != status.NotPermitted {
			t.Errorf("a reader of one of the group's topics got %q for its history", code)
		}
	})
}
