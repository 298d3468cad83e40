package api_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestKafkaPatternMatchesOnlyPermittedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startWithKafkaTopics(t), t.Context()
		_, err := b.admin.Admin().Access(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_CREATE_TENANT, Name: "acme"})
		check(t, err)
		for _, topic := range []string{"acme/default/a", "acme/default/b", "acme/other/c"} {
			_, err := b.admin.Admin().CreateTopic(ctx, topic, api.LogTopic, map[string]string{"partitions": "1"})
			check(t, err)
		}
		var tickets api.KafkaTickets
		member, beat := api.KafkaCaller{Member: "m"}, &peerpb.KafkaBeat{RebalanceTimeoutMs: 60_000, Pattern: new(".*"), Owned: &peerpb.KafkaAssignment{}}
		for _, step := range [][2]string{{"share:a", "[a]"}, {"share:*", "[a b]"}, {"share:b", "[b]"}} {
			app := b.kafkaUser("acme", "app", "read:*", step[0])
			var names []string
			for range 2 {
				virtual.Sleep(5 * time.Second)
				res, err := app.Beat(ctx, &tickets, member, beat)
				check(t, err)
				member.Generation, beat, names = res.Epoch, &peerpb.KafkaBeat{RebalanceTimeoutMs: -1}, nil
				for _, topic := range res.Assigned.Topics {
					names = append(names, topic.Name)
				}
			}
			if fmt.Sprint(names) != step[1] {
				t.Errorf("with %s, the member has %v", step[0], names)
			}
		}
	})
}

func TestHeartbeatsAndTxnsNeedPermissionsOfKafkaGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, ctx := startWithKafkaTopics(t), t.Context()
		var tickets api.KafkaTickets
		beat := func(u kafkaUser, epoch int32, topics ...string) error {
			beat := &peerpb.KafkaBeat{Owned: &peerpb.KafkaAssignment{}}
			if topics != nil {
				beat.Named = &peerpb.KafkaTopicNames{Names: topics}
			}
			_, err := u.Beat(ctx, &tickets, api.KafkaCaller{Member: "m", Generation: epoch}, beat)
			return err
		}
		refused := func(what string, err error) {
			t.Helper()
			if status.CodeOf(err) != status.NotPermitted {
				t.Errorf("%s got %v", what, err)
			}
		}
		app, stranger := b.kafkaUser("", "app", "share:orders", "read:old"), b.kafkaUser("", "stranger", "share:old")
		check(t, beat(app, 0, "orders"))
		check(t, app.AuthorizeTxn(ctx))
		refused("a stranger's join", beat(stranger, 0, "old"))
		refused("a stranger's transaction", stranger.AuthorizeTxn(ctx))
		refused("a wider subscription", beat(app, 1, "orders", "old"))
		commit := api.KafkaTxnCommit{Topics: []api.KafkaCommitted{{Topic: "old", Partitions: make([]api.KafkaCommittedOffset, 1)}}}
		check(t, app.CommitInTxn(ctx, &tickets, commit))
		refused("an offset in another topic", commit.Topics[0].Partitions[0].Err)
		app = b.kafkaUser("", "app", "read:orders")
		refused("a heartbeat after the revocation", beat(app, 1))
		if got := app.sees(); got != "1 groups, 0 offsets, 0 members" {
			t.Errorf("there are %s", got)
		}
	})
}
