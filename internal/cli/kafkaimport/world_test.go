package kafkaimport_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/cli/kafkaimport"
	"github.com/quirelog/quire/internal/server/daemon"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// The addresses are on an in-memory network.
const (
	nativeAddress = "127.0.0.1:1"
	kafkaAddress  = "127.0.0.1:2"
	sourceAddress = "127.0.0.1:11"
	partitions    = 3
)

// world is a Quire broker, and a source of two fake Kafka brokers with the topic orders.
type world struct {
	*testing.T
	network  *pipenet.Network
	fake     *kfake.Cluster
	producer *kgo.Client
	source   *kafkaimport.Source
	quire    *client.Client
	elastic  bool
	renumber bool
	produced int
	warnings []string
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) { test(newWorld(t)) })
}

// newWorld must be called in a synctest bubble.
func newWorld(t *testing.T) *world {
	w := &world{T: t, network: pipenet.New()}
	var err error
	w.fake, err = kfake.NewCluster(kfake.Ports(11, 12), kfake.SeedTopics(partitions, "orders"),
		kfake.ListenFn(func(_, address string) (net.Listener, error) { return w.network.Listen(address), nil }))
	w.check(err)
	t.Cleanup(w.fake.Close)
	w.startQuire()
	w.producer = w.kafka(sourceAddress)
	w.source, err = kafkaimport.OpenSource(w.endpoint(sourceAddress))
	w.check(err)
	t.Cleanup(w.source.Close)
	w.quire = w.dial(w.network.Dial)
	return w
}

// inAllModes runs a test with a destination that keeps offsets, a renumbered one and an elastic one.
func inAllModes(t *testing.T, test func(*world)) {
	t.Run("partitioned", func(t *testing.T) { inWorld(t, test) })
	t.Run("renumbered", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.renumber = true
			test(w)
		})
	})
	t.Run("elastic", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.elastic = true
			test(w)
		})
	})
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) wantError(err error, code status.Code, text string) {
	w.Helper()
	if err == nil || status.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		w.Fatalf("got error %v, want %s with %q", err, code, text)
	}
}

func (w *world) startQuire() {
	ctx, stop := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- daemon.Run(ctx, daemon.Config{
			Node: node.Config{
				Dir: "data", FS: faultfs.New(faultfs.Config{}), Log: slog.New(slog.DiscardHandler),
				Store: storage.Config{JournalFileBytes: 1 << 20, BallastReserve: -1},
			},
			Listen: nativeAddress, Kafka: daemon.KafkaConfig{Listen: kafkaAddress, Advertise: kafkaAddress},
			OpenListener: func(address string) (net.Listener, error) { return w.network.Listen(address), nil },
			Ready:        func(daemon.Addresses) { close(ready) },
		})
	}()
	select {
	case <-ready:
	case err := <-ended:
		w.Fatal(err)
	}
	w.Cleanup(func() {
		stop()
		w.check(<-ended)
	})
}

func (w *world) endpoint(address string) kafkaimport.Endpoint {
	return kafkaimport.Endpoint{Addresses: []string{address}, Timeout: 30 * time.Second, Dial: w.network.Dial}
}

func (w *world) dial(dial client.Dialer) *client.Client {
	c, err := client.Dial(w.Context(), nativeAddress, client.WithDialer(dial))
	w.check(err)
	w.Cleanup(func() { _ = c.Close() })
	return c
}

func (w *world) kafka(address string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address), kgo.Dialer(w.network.Dial), kgo.DisableClientMetrics(),
		kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	w.check(err)
	w.Cleanup(c.Close)
	return c
}

func (w *world) send(records ...*kgo.Record) {
	w.Helper()
	w.check(w.producer.ProduceSync(w.Context(), records...).FirstErr())
}

// produce appends n records to the source. Their values count up, and each of 12 keys stays in one partition.
func (w *world) produce(n int) {
	w.Helper()
	var records []*kgo.Record
	for range n {
		i := w.produced
		records = append(records, &kgo.Record{Partition: int32(i % partitions), Key: fmt.Append(nil, "k", i%12), Value: fmt.Append(nil, i)})
		w.produced++
	}
	w.send(records...)
}

// commit sets a group's offsets at the source, by partition.
func (w *world) commit(group string, offsets ...int64) {
	w.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = group, []kmsg.OffsetCommitRequestTopic{{Topic: "orders", TopicID: w.fake.TopicInfo("orders").TopicID}}
	for i, offset := range offsets {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset, LeaderEpoch: -1})
	}
	resp, err := req.RequestWith(w.Context(), w.producer)
	if w.check(err); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		w.Fatalf("commit: %+v", resp.Topics)
	}
}

// open starts a run. Fields that cfg leaves empty get defaults.
func (w *world) open(ctx context.Context, cfg kafkaimport.Config) (*kafkaimport.Import, error) {
	cfg.Source, cfg.Client, cfg.Elastic = w.source, cmp.Or(cfg.Client, w.quire), w.elastic
	cfg.Topic, cfg.Into = cmp.Or(cfg.Topic, "orders"), cmp.Or(cfg.Into, "orders")
	cfg.Renumber = cfg.Renumber || w.renumber
	if cfg.Progress == nil {
		cfg.Progress = func(kafkaimport.Status) {}
	}
	if cfg.GroupProgress == nil {
		cfg.GroupProgress = func(string) {}
	}
	cfg.Warn = func(format string, args ...any) { w.warnings = append(w.warnings, fmt.Sprintf(format, args...)) }
	im, err := kafkaimport.Open(ctx, cfg)
	if err == nil {
		w.Cleanup(im.Close)
	}
	return im, err
}

// try runs an import until it has caught up.
func (w *world) try(cfg kafkaimport.Config) (*kafkaimport.Import, error) {
	im, err := w.open(w.Context(), cfg)
	if err == nil {
		err = im.CatchUp(w.Context())
	}
	return im, err
}

func (w *world) run(cfg kafkaimport.Config) *kafkaimport.Import {
	w.Helper()
	im, err := w.try(cfg)
	w.check(err)
	return im
}

func (w *world) read(topic string, from client.From) []record.Record {
	w.Helper()
	reader, err := w.quire.Read(w.Context(), topic, from)
	w.check(err)
	records, err := client.Collect(reader.All())
	w.check(err)
	return records
}

// values returns the values of a topic's records by key.
func (w *world) values(topic string) map[string][]string {
	values := map[string][]string{}
	for _, r := range w.read(topic, client.FromStart()) {
		values[string(r.Key)] = append(values[string(r.Key)], string(r.Value))
	}
	return values
}

// wantCopy checks that a topic has the records of produce, once each and in order per key.
func (w *world) wantCopy(topic string) {
	w.Helper()
	want := map[string][]string{}
	for i := range w.produced {
		key := fmt.Sprint("k", i%12)
		want[key] = append(want[key], fmt.Sprint(i))
	}
	w.wantValues(topic, fmt.Sprint(want))
}

func (w *world) wantValues(topic, want string) {
	w.Helper()
	if got := fmt.Sprint(w.values(topic)); got != want {
		w.Fatalf("topic %s has\n%s, want\n%s", topic, got, want)
	}
}

// poll returns the next n records of a Kafka consumer.
func (w *world) poll(consumer *kgo.Client, n int) (records []*kgo.Record) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
	defer cancel()
	for len(records) < n {
		fetches := consumer.PollFetches(ctx)
		w.check(fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}
