package api_test

import (
	"cmp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/server/authz"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// beginAs initializes the transactional ID "id" with a producer ID, and adds the topic orders.
func beginAs(t *testing.T, k api.Kafka, producer int64) (api.KafkaTxn, error) {
	conn := k.NewTxnConn(uint64(producer))
	txn, err := k.Txn(conn, "id", kafkatxn.NoInstance)
	check(t, err)
	instance, err := txn.Init(t.Context(), time.Hour, producer)
	if err != nil {
		return txn, err
	}
	txn, err = k.Txn(conn, "id", instance)
	check(t, err)
	list := []api.KafkaTxnPartition{{Topic: "orders"}}
	err = txn.AddPartitions(t.Context(), list)
	return txn, cmp.Or(err, list[0].Err)
}

func wantTxnProducers(t *testing.T, k api.Kafka, want ...int64) {
	t.Helper()
	var got []int64
	check(t, k.ScanTxns(t.Context(), nil, func(e *api.KafkaTxnEntry) bool {
		got = append(got, e.Producer)
		return true
	}))
	described, err := k.DescribeTxn(t.Context(), "id")
	check(t, err)
	if slices.Sort(got); !slices.Equal(got, want) || described.Exists() != (len(want) > 0) || described.Exists() && !slices.Contains(want, described.Producer) {
		t.Errorf("listed the producers %v and described %d, want %v", got, described.Producer, want)
	}
}

func TestTransactionalIDBelongsToIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startWithKafkaTopics(t)
		ann, bob := b.kafkaUser("", "ann", "write:orders").kafka, b.kafkaUser("", "bob", "write:orders").kafka
		reader, other := b.kafkaUser("", "reader", "read:orders").kafka, b.kafkaUser("", "other", "read:orders", "write:old")
		anns, err := beginAs(t, ann, 1)
		check(t, err)
		bobs, err := beginAs(t, bob, 2)
		check(t, err)
		_, initErr := beginAs(t, reader, 3)
		others, addErr := beginAs(t, other.kafka, 4)
		for i, err := range []error{
			initErr, addErr, others.AddGroup(t.Context(), other.KafkaGroup), bob.AbortTxnIn(t.Context(), "orders", 0, api.KafkaInstance{Producer: 1}),
		} {
			if status.CodeOf(err) != status.NotPermitted {
				t.Errorf("request %d: %v", i, err)
			}
		}
		wantTxnProducers(t, ann, 1)
		wantTxnProducers(t, reader)
		wantTxnProducers(t, b.admin.Kafka(), 1, 2, 4)

		check(t, b.kafkaUser("", "manager", "manage:orders").kafka.AbortTxnIn(t.Context(), "orders", 0, api.KafkaInstance{Producer: 2}))
		check(t, anns.End(t.Context(), true))
		if err := bobs.End(t.Context(), true); err != kafkatxn.ErrFenced {
			t.Errorf("the commit after an abort: %v", err)
		}
		synctest.Wait()
		if audit := b.outcome("").Audit; !slices.ContainsFunc(audit, func(e authz.Event) bool { return e.Action == "abort kafka transaction" }) {
			t.Errorf("the audit log has no abort: %v", audit)
		}
	})
}

func TestDeletedTenantLosesTransactionalIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startBroker(t)
		admin := b.admin.Admin()
		access := func(action quirev1.AccessRequest_Action, tenant, name string) {
			_, err := admin.Access(t.Context(), &quirev1.AccessRequest{Action: action, Tenant: tenant, Name: name})
			check(t, err)
		}
		var users []api.Kafka
		for i, tenant := range []string{"acme", "acme0"} {
			access(quirev1.AccessRequest_ACTION_CREATE_TENANT, "", tenant)
			_, err := admin.CreateTopic(t.Context(), tenant+"/default/orders", api.LogTopic, map[string]string{"partitions": "1"})
			check(t, err)
			users = append(users, b.kafkaUser(tenant, tenant+"-app", "write:orders").kafka)
			_, err = beginAs(t, users[i], int64(i+1))
			check(t, err)
		}
		check(t, b.backend.Topics.DeleteTopic(t.Context(), "acme0/default/orders"))
		access(quirev1.AccessRequest_ACTION_REVOKE, "acme0", "acme0-app")
		access(quirev1.AccessRequest_ACTION_DELETE_TENANT, "", "acme0")
		virtual.Sleep(time.Minute)
		access(quirev1.AccessRequest_ACTION_CREATE_TENANT, "", "acme0")
		wantTxnProducers(t, users[0], 1)
		wantTxnProducers(t, b.kafkaUser("acme0", "acme0-app", "write:orders").kafka)
	})
}
