//go:build ci

package daemon

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// watchedCluster has three nodes in virtual time, and an operator who is connected to the first.
type watchedCluster struct {
	listenerCluster
	operator   *client.Client
	registries []*prometheus.Registry
	disks      []*faultfs.FS
	stop       []func()
}

func startWatchedCluster(t *testing.T, settings map[string]string) *watchedCluster {
	c := &watchedCluster{listenerCluster: listenerCluster{t, pipenet.New()}}
	for i := 1; i <= 3; i++ {
		c.disks = append(c.disks, faultfs.New(faultfs.Config{}))
		cfg := config(c.disks[i-1])
		cfg.Listen, cfg.HTTP, cfg.Redis, cfg.Node.Registry = loopbackPort(10*i+1), "", "", prometheus.NewRegistry()
		cfg.Cluster = &ClusterConfig{Name: fmt.Sprint("n", i), Peer: loopbackPort(10*i + 2), Secret: []byte("a secret of the tests"), Dial: c.network.Dial}
		if cfg.Kafka.Listen = loopbackPort(10*i + 3); i > 1 {
			cfg.Cluster.Join = []string{loopbackPort(12)}
		}
		ready, ended := make(chan struct{}), make(chan error, 1)
		cfg.OpenListener = func(address string) (net.Listener, error) { return c.network.Listen(address), nil }
		cfg.Ready = func(Addresses) { close(ready) }
		ctx, cancel := context.WithCancel(context.Background())
		stop := sync.OnceFunc(func() { cancel(); <-ended })
		go func() { ended <- Run(ctx, cfg) }()
		<-ready
		t.Cleanup(stop)
		c.registries, c.stop = append(c.registries, cfg.Node.Registry), append(c.stop, stop)
	}
	virtual.Sleep(2 * time.Second) // until all are voters
	var err error
	c.operator, err = client.Dial(t.Context(), loopbackPort(11), client.WithDialer(c.network.Dial))
	must(t, err)
	t.Cleanup(func() { _ = c.operator.Close() })
	c.ok(c.operator.Admin().CreateTopic(t.Context(), "orders", client.TopicConfig{Settings: settings}))
	return c
}

func (c *watchedCluster) ok(_ any, err error) {
	c.t.Helper()
	must(c.t, err)
}

func transactional(id string) []kgo.Opt {
	return []kgo.Opt{kgo.TransactionalID(id), kgo.TransactionTimeout(10 * time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner())}
}

func (c *watchedCluster) producer(id string) *kgo.Client {
	return c.client(loopbackPort(13), transactional(id)...)
}

// open begins a transaction, writes a record to each of the partitions, and returns the transaction's reference.
func (c *watchedCluster) open(p *kgo.Client, partitions ...int32) string {
	c.t.Helper()
	must(c.t, p.BeginTransaction())
	for _, n := range partitions {
		must(c.t, p.ProduceSync(c.t.Context(), &kgo.Record{Topic: "orders", Partition: n, Value: []byte("in a transaction")}).FirstErr())
	}
	list, err := c.operator.Admin().KafkaTransactions(c.t.Context(), client.KafkaTransactionQuery{Topic: "orders"})
	if err != nil || len(list.Transactions) != 1 {
		c.t.Fatalf("got %+v, %v; want one transaction", list, err)
	}
	return list.Transactions[0].Reference
}

func (c *watchedCluster) text(d client.Diagnosis, err error) string {
	c.t.Helper()
	must(c.t, err)
	return fmt.Sprintf("%s %s: %s; %s %v", d.Severity, d.Cause, d.What, d.Do, d.More())
}

// problems returns the problems of the status that concern Kafka transactions.
func (c *watchedCluster) problems() string {
	s, err := c.operator.Admin().ClusterStatus(c.t.Context())
	must(c.t, err)
	return fmt.Sprintf("%+v", slices.DeleteFunc(s.Problems, func(p client.Problem) bool { return !strings.HasPrefix(p.Kind, "kafka_") }))
}

// gauge returns the sum of a metric on all nodes, and its labels.
func (c *watchedCluster) gauge(name string) (sum float64, labels string) {
	for _, r := range c.registries {
		families, err := r.Gather()
		must(c.t, err)
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			for _, m := range f.Metric {
				sum += m.Gauge.GetValue()
				for _, l := range m.Label {
					labels += l.GetName() + "=" + l.GetValue() + " "
				}
			}
		}
	}
	return sum, labels
}

func wantPhrases(t *testing.T, text string, phrases ...string) {
	t.Helper()
	for _, p := range phrases {
		if !strings.Contains(text, p) {
			t.Errorf("missing %q in: %s", p, text)
		}
	}
}

func TestOpenKafkaTransactionIsNamedEverywhereUntilAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWatchedCluster(t, map[string]string{"partitions": "3"})
		ctx, op := t.Context(), c.operator
		queue, group := op.Queue("orders", "q"), op.Group("orders", "g")
		c.ok(queue.Alter(ctx, nil))
		c.ok(group.Reset(ctx, client.FromStart()))
		c.ok(op.KafkaGroup("orders", "k").Reset(ctx, client.KafkaReset{}))
		diagnoses := func() []string {
			return []string{
				c.text(op.Why(ctx, "orders", client.FromStart())), c.text(op.Why(ctx, "orders", client.FromEnd())),
				c.text(queue.Why(ctx)), c.text(group.Why(ctx)), c.text(op.WhyKafkaGroup(ctx, "orders", "k")),
			}
		}
		if _, sources := c.gauge("quire_measurement_complete"); strings.Contains(sources, "transactions") {
			t.Errorf("a cluster without transactions measures %s", sources)
		}
		p := c.producer("billing\n0")
		c.open(p, 0, 1) // aborted records stay in the lag of a group
		must(t, p.EndTransaction(ctx, kgo.TryAbort))
		reference := c.open(p, 0, 2, 2)
		plain := c.client(loopbackPort(13), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		must(t, plain.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("plain")}).FirstErr())
		facts := []string{`"billing\n0" has been open`, "holds back 4 records in partitions orders:0, orders:2", "abort --dry-run " + reference}
		for _, d := range diagnoses() {
			wantPhrases(t, d, append(facts, "info kafka_transaction: ")...)
		}
		wantPhrases(t, c.problems(), "[]")

		virtual.Sleep(61 * time.Second)
		for _, d := range diagnoses() {
			wantPhrases(t, d, "warning kafka_transaction: ", "open for 1m", "times out in 8m")
		}
		wantPhrases(t, c.problems(), append(facts, "kafka_transaction_open")...)
		age, labels := c.gauge("quire_kafka_slow_transaction_age_seconds")
		wantPhrases(t, labels, "reference="+reference, `transactional_id=billing\n0`, "topic=orders", "state=open")
		if held, _ := c.gauge("quire_kafka_transaction_held_records"); held != 4 || age < 61 || age > 90 {
			t.Errorf("the metrics show %v held records and an age of %v", held, age)
		}

		c.ok(op.Admin().PreviewKafkaAbort(ctx, reference))
		c.ok(op.Admin().AbortKafkaTransaction(ctx, reference))
		if after := fmt.Sprint(diagnoses(), c.problems()); strings.Contains(after, "kafka_transaction") {
			t.Errorf("after the abort: %s", after)
		}
		if jobs, err := queue.Claim(ctx, 10, client.ClaimMaxWait(time.Second)); err != nil || len(jobs) != 1 || string(jobs[0].Value) != "plain" {
			t.Errorf("claimed %+v, %v", jobs, err)
		}
		if p.EndTransaction(ctx, kgo.TryCommit) == nil {
			t.Error("the producer was not fenced")
		}
	})
}

func TestAbortSparesLaterKafkaTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWatchedCluster(t, map[string]string{"partitions": "1"})
		ctx, p, queue := t.Context(), c.producer("billing"), c.operator.Queue("orders", "q")
		c.ok(queue.Alter(ctx, nil))
		seen := c.open(p, 0)
		must(t, p.EndTransaction(ctx, kgo.TryAbort))
		wantPhrases(t, c.text(queue.Why(ctx)), "ok at_end")
		c.open(p, 0)
		if _, err := c.operator.Admin().AbortKafkaTransaction(ctx, seen); status.ReasonOf(err) != status.ReasonObjectNotFound {
			t.Errorf("aborting an ended transaction: %v", err)
		}
		must(t, p.EndTransaction(ctx, kgo.TryCommit))
	})
}

func TestWhyNamesKafkaTransactionWithPendingOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWatchedCluster(t, map[string]string{"partitions": "1"})
		ctx, p := t.Context(), c.producer("billing")
		c.ok(c.operator.KafkaGroup("orders", "k").Reset(ctx, client.KafkaReset{}))
		id, epoch, err := p.ProducerID(ctx)
		must(t, err)
		res, err := (&kmsg.AddOffsetsToTxnRequest{TransactionalID: "billing", ProducerID: id, ProducerEpoch: epoch, Group: "k"}).RequestWith(ctx, p)
		must(t, err)
		must(t, kerr.ErrorForCode(res.ErrorCode))
		virtual.Sleep(3 * time.Second)
		wantPhrases(t, c.text(c.operator.WhyKafkaGroup(ctx, "orders", "k")), `"billing"`, `offsets for Kafka group "k" are pending`)
		wantPhrases(t, c.text(c.operator.Why(ctx, "orders", client.FromStart())), "ok empty", "[]")
	})
}

func TestStatusNamesKafkaTransactionThatCannotFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWatchedCluster(t, map[string]string{"partitions": "6", "replicas": "1"})
		p := c.producer("billing")
		reference := c.open(p, 0, 1, 2, 3, 4, 5)
		id, epoch, err := p.ProducerID(t.Context())
		must(t, err)
		commit := &kmsg.EndTxnRequest{TransactionalID: "billing", ProducerID: id, ProducerEpoch: epoch, Commit: true}
		c.disks[2].Freeze() // or the node would hand its partitions over
		c.stop[2]()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		for ctx.Err() == nil { // the retries of a producer must not hide how long it has waited
			_, _ = commit.RequestWith(ctx, p.SeedBrokers()[0])
			virtual.Sleep(time.Second)
		}
		wantPhrases(t, c.problems(), "kafka_transaction_stuck", "Critical:true", `"billing"`, "has been committing", "did not respond")
		if _, err := c.operator.Admin().AbortKafkaTransaction(t.Context(), reference); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("aborting a committed transaction: %v", err)
		}
	})
}

func TestPartitionsNameKafkaTransactionWithoutItsEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startWatchedCluster(t, map[string]string{"partitions": "6", "replicas": "1"})
		c.open(c.producer("billing"), 0, 1, 2, 3, 4, 5)
		c.stop[2]()
		c.stop[1]()
		virtual.Sleep(5 * time.Second) // until no lease is left
		list, err := c.operator.Admin().KafkaTransactions(t.Context(), client.KafkaTransactionQuery{Topic: "orders"})
		wantPhrases(t, fmt.Sprintf("%+v %v", list, err), "TransactionalID:billing", "State:unknown", "HeldRecords:1")
	})
}

func TestKafkaTransactionHasPermissionsOfItsTopics(t *testing.T) {
	ctx, admin := t.Context(), kafkaAdministrator(t, "")
	acme, beta := admin.tenant("acme", nil), admin.tenant("beta", nil)
	p := acme.loggedInKafka(append(transactional("billing"), kgo.MetadataMinAge(10*time.Millisecond))...)
	must(t, p.BeginTransaction())
	must(t, p.ProduceSync(ctx, &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "secret"}).FirstErr())
	own, err := acme.Admin().KafkaTransactions(ctx, client.KafkaTransactionQuery{Topic: "orders", TransactionalID: "billing"})
	if err != nil || len(own.Transactions) != 1 {
		t.Fatalf("got %+v, %v", own, err)
	}
	route := "/v1/kafka-transactions/" + own.Transactions[0].Reference
	must(t, admin.Admin().ShareTopic(ctx, client.TopicShare{Topic: "acme/default/orders", Reader: "beta"}))
	identity := func(name, tenant string, allow ...string) *user {
		return admin.identity(client.Access{Name: name, Tenant: tenant, Allow: allow})
	}
	guest := identity("guest", "beta", "read:acme/default/orders")
	for name, c := range map[string]struct {
		*user
		sees  string
		abort int
	}{
		"monitor":      {admin.identity(client.Access{Name: "oncall", Roles: []string{"monitor"}}), "billing orders secret", 403},
		"reader":       {identity("reader", "acme", "read:orders"), "billing orders", 403},
		"writer":       {identity("writer", "acme", "write:orders"), "orders", 403},
		"manager":      {identity("manager", "acme", "manage:orders"), "billing orders", 403},
		"other topic":  {identity("other", "acme", "read,manage:other"), "", 404},
		"other tenant": {beta, "", 404},
		"guest":        {guest, "orders", 403},
	} {
		list, _ := c.http(200, "GET", "/v1/kafka-transactions", "")
		byID, _ := c.http(200, "GET", "/v1/kafka-transactions?transactional-id=billing", "")
		for _, word := range []string{"billing", "orders", "secret"} {
			if strings.Contains(list, word) != strings.Contains(c.sees, word) || strings.Contains(byID, "reference") != strings.Contains(c.sees, "billing") {
				t.Errorf("%s should see %q, and got %s and %s", name, c.sees, list, byID)
			}
		}
		c.http(c.abort, "POST", route+"/abort", "")
	}
	why, _ := guest.http(200, "GET", "/v1/topics/acme%2Fdefault%2Forders/why", "")
	wantPhrases(t, why, "Kafka transaction "+own.Transactions[0].Reference, "the topic's owner")
	why, _ = acme.http(200, "GET", "/v1/topics/orders/why", "")
	wantPhrases(t, why, `\"billing\" of identity \"acme\"`)
	acme.http(400, "GET", "/v1/kafka-transactions/billing", "")
	acme.http(400, "GET", "/v1/kafka-transactions?kafka-group=k", "")
	acme.http(200, "POST", route+"/abort?dry-run", "")
	acme.http(200, "GET", route, "")
	identity("owner", "acme", "manage:orders", "manage:secret").http(200, "POST", route+"/abort", "")
	acme.http(404, "GET", route, "")
}
