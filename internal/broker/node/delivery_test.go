//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// boundDelivery binds effects for one topic, and returns them as the delivery of the entry at an offset.
func boundDelivery(t *testing.T, b *node.Broker, topic string, offset ident.Offset, effects ...outbox.Effect) *outbox.Delivery {
	t.Helper()
	d := &outbox.Delivery{Store: ident.TopicID{0xee}, KeyRange: keyspace.Full()}
	for i := range effects {
		effects[i].Topic.Name = topic
		id := outbox.ID{Version: keyindex.Version{Epoch: 1, Offset: offset}, Index: uint32(i)}
		d.Items = append(d.Items, outbox.Item{ID: id, Effect: &effects[i]})
	}
	if err := b.Topics.Effects().Bind(effects); err != nil {
		t.Fatal(err)
	}
	d.Topic = effects[0].Topic
	return d
}

// deliverUntilDone repeats a delivery as a relay does, until it succeeds or its topic is known to be deleted.
func deliverUntilDone(t *testing.T, b *node.Broker, d *outbox.Delivery) (receipt outbox.Receipt, deleted bool) {
	t.Helper()
	eventually(t, "the delivery", func() bool {
		done := make(chan error, 1)
		b.Topics.Effects().Deliver(d, func(r outbox.Receipt, err error) {
			receipt = r
			done <- err
		})
		err := <-done
		deleted = status.CodeOf(err) == status.TopicNotFound
		return err == nil || deleted
	})
	return receipt, deleted
}

func TestDeliveriesApplyOnceThroughEveryNode(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b, ctx := c.nodes[0].Broker, t.Context()
		create(t, b, "events", nil)
		createKeyed(t, b, "stock", catalog.Cache)
		createKeyed(t, b, "sold", catalog.Counter)
		var appends, adds []outbox.Effect
		for i, value := range numbers(0, 20) {
			appends = append(appends, outbox.Effect{Kind: outbox.Append, Value: []byte(value)})
			adds = append(adds, outbox.Effect{Kind: outbox.Add, Key: fmt.Append(nil, i%10), Delta: 1})
		}
		claim := boundDelivery(t, b, "stock", 1, outbox.Effect{Kind: outbox.Put, Key: []byte("tea"), Value: []byte("6"), Condition: keyindex.Condition{IfAbsent: true}})
		all := []*outbox.Delivery{claim, boundDelivery(t, b, "events", 2, appends...), boundDelivery(t, b, "sold", 2, adds...)}
		deliverAll := func(nodes []*member) {
			t.Helper()
			for _, m := range nodes {
				for _, d := range all {
					if receipt, deleted := deliverUntilDone(t, m.Broker, d); deleted || d == claim && len(receipt.Held) != 1 {
						t.Fatalf("delivery to %s: receipt %+v, deleted %v", d.Topic.Name, receipt, deleted)
					}
				}
			}
		}
		for _, change := range []func(topic string) error{
			func(topic string) error { return b.Topics.Admin().SplitTopic(ctx, topic, nil) },
			func(topic string) error { return b.Topics.Admin().MergeTopic(ctx, topic) },
		} {
			deliverAll(c.nodes)
			for _, d := range all[:3] {
				if err := change(d.Topic.Name); err != nil {
					t.Fatal(err)
				}
			}
			all = append(all, boundDelivery(t, b, "sold", ident.Offset(len(all)), slices.Clone(adds)...))
		}
		deliverAll(c.nodes)
		for _, topic := range []string{"stock", "sold"} {
			if err := b.Topics.Admin().CompactTopic(ctx, topic); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		deliverAll(c.nodes[1:])

		b = c.nodes[1].Broker
		got, _ := readAll(t, b, "events", logreader.Start{}, 100)
		same(t, got, numbers(0, 20))
		for _, e := range adds[:10] {
			if v, err := b.Keys.ReadKey(ctx, kv.KeyRead{Topic: "sold", Key: e.Key, Sum: true}); err != nil || v.Sum != 6 {
				t.Errorf("counter %s = %d, %v, want 6", e.Key, v.Sum, err)
			}
		}
		if got := value(t, b, "stock", "tea"); got != "6" {
			t.Errorf("value = %q, want 6", got)
		}
	})
}

func TestEffectsAreDroppedOnlyForDeletedTopic(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	create(t, b, "events", nil)
	first := boundDelivery(t, b, "events", 1, outbox.Effect{Kind: outbox.Append, Value: []byte("v0")})
	second := boundDelivery(t, b, "events", 2, outbox.Effect{Kind: outbox.Append, Value: []byte("v1")})
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	if _, deleted := deliverUntilDone(t, b, first); deleted {
		t.Fatal("effects for an existing topic were dropped after a restart")
	}
	if err := b.Topics.Admin().DeleteTopic(t.Context(), "events"); err != nil {
		t.Fatal(err)
	}
	if _, deleted := deliverUntilDone(t, b, second); !deleted {
		t.Error("a delivery to a deleted topic succeeded")
	}
	create(t, b, "events", nil)
	if _, deleted := deliverUntilDone(t, b, second); !deleted {
		t.Error("effects reached a later topic of the same name")
	}
}

func TestBindEffectsChecksTopicsAndPinsLevel(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "events", map[string]string{"max-value-bytes": "1KiB"})
	create(t, b, "primary", map[string]string{"ack": "primary"})
	create(t, b, "unsynced", map[string]string{"fsync": "never"})
	createKeyed(t, b, "stock", catalog.Cache)
	createKeyed(t, b, "sold", catalog.Counter)
	effect := func(kind outbox.Kind, topic string, valueBytes int, ifAbsent bool) outbox.Effect {
		return outbox.Effect{Kind: kind, Topic: outbox.Target{Name: topic}, Key: []byte("k"), Value: make([]byte, valueBytes), Condition: keyindex.Condition{IfAbsent: ifAbsent}}
	}
	valid := effect(outbox.Add, "sold", 0, false)
	valid.Key = []byte("other")
	for _, c := range []struct {
		effect outbox.Effect
		want   status.Code
	}{
		{effect(outbox.Append, "missing", 1, false), status.TopicNotFound},
		{effect(outbox.Put, "_quire.readers", 1, false), status.InvalidName},
		{effect(outbox.Append, "primary", 1, false), status.NotSupported},
		{effect(outbox.Append, "unsynced", 1, false), status.NotSupported},
		{effect(outbox.Append, "stock", 1, false), status.WrongTopicType},
		{effect(outbox.Put, "events", 1, false), status.WrongTopicType},
		{effect(outbox.Add, "stock", 0, false), status.WrongTopicType},
		{effect(outbox.Append, "events", 1025, false), status.RecordTooLarge},
		{effect(outbox.Put, "stock", 2<<20, false), status.RecordTooLarge},
		{effect(outbox.Append, "events", 1, true), status.NoKeyIndex},
		{effect(outbox.Delete, "sold", 0, true), status.InvalidArgument},
	} {
		err := b.Topics.Effects().Bind([]outbox.Effect{valid, c.effect})
		if status.CodeOf(err) != c.want || !strings.Contains(err.Error(), "effect 2") {
			t.Errorf("%v to %s: %v, want %s for effect 2", c.effect.Kind, c.effect.Topic.Name, err, c.want)
		}
	}
	pinned := func() bool {
		res, err := b.Topics.Propose(t.Context(), catalog.PinLevel{Level: 1})
		if err != nil {
			t.Fatal(err)
		}
		return res.Repeated
	}
	if pinned() {
		t.Error("a rejected transaction pinned the feature level")
	}
	if err := b.Topics.Effects().Bind([]outbox.Effect{valid}); err != nil {
		t.Fatal(err)
	}
	if res, err := b.Topics.Propose(t.Context(), catalog.PinLevel{Level: feature.Floor}); err != nil || !res.Repeated {
		t.Errorf("the first transaction did not pin the feature level: %+v, %v", res, err)
	}
}
