//go:build ci

package daemon

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// listenerCluster has three nodes on an in-memory network. Node i listens on the ports 10i+1 to 10i+4 of the loopback address,
// and advertises the last two as those of the hosts inside and outside. The third node has no external listener, as during a
// rolling change.
type listenerCluster struct {
	t       *testing.T
	network *pipenet.Network
}

func loopbackPort(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func startListenerCluster(t *testing.T) *listenerCluster {
	c := &listenerCluster{t, pipenet.New()}
	for i := 1; i <= 3; i++ {
		cfg := config(faultfs.New(faultfs.Config{}))
		cfg.Listen, cfg.HTTP, cfg.Redis = loopbackPort(10*i+1), "", ""
		cfg.Cluster = &ClusterConfig{Name: fmt.Sprint("n", i), Peer: loopbackPort(10*i + 2), Secret: []byte("a secret of the tests"), Dial: c.network.Dial}
		cfg.Kafka = KafkaConfig{Listen: loopbackPort(10*i + 3), Advertise: fmt.Sprint("inside:", 10*i+3)}
		if i > 1 {
			cfg.Cluster.Join = []string{loopbackPort(12)}
		}
		if i < 3 {
			cfg.Kafka.ExternalListen, cfg.Kafka.ExternalAdvertise = loopbackPort(10*i+4), fmt.Sprint("outside:", 10*i+4)
		}
		ready, ended := make(chan struct{}), make(chan error, 1)
		cfg.OpenListener = func(address string) (net.Listener, error) { return c.network.Listen(address), nil }
		cfg.Ready = func(Addresses) { close(ready) }
		go func() { ended <- Run(t.Context(), cfg) }()
		select {
		case <-ready:
		case err := <-ended:
			t.Fatal(err)
		}
		t.Cleanup(func() { <-ended })
	}
	virtual.Sleep(2 * time.Second) // until every node knows that the others are alive
	return c
}

func (c *listenerCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// client returns a Kafka client that can reach only the host of its seed.
func (c *listenerCluster) client(seed string, opts ...kgo.Opt) *kgo.Client {
	reachable, _, _ := net.SplitHostPort(seed)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if !strings.HasPrefix(address, reachable+":") {
			c.t.Errorf("a client of %s was sent to %s", seed, address)
		}
		_, port, _ := net.SplitHostPort(address)
		return c.network.Dial(ctx, network, "127.0.0.1:"+port)
	}
	k, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seed), kgo.Dialer(dial))...)
	c.check(err)
	c.t.Cleanup(k.Close)
	return k
}

// checkAddresses checks that a node names exactly the given addresses, and that all leaders and coordinators are among them.
func (c *listenerCluster) checkAddresses(seed string, want []string) {
	t, node := c.t, c.client(seed).SeedBrokers()[0]
	join := func(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), node)
	c.check(err)
	cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(t.Context(), node)
	c.check(err)
	byID := map[int32]string{}
	var listed, described []string
	for _, b := range metadata.Brokers {
		byID[b.NodeID], listed = join(b.Host, b.Port), append(listed, join(b.Host, b.Port))
	}
	for _, b := range cluster.Brokers {
		described = append(described, join(b.Host, b.Port))
	}
	if !slices.Equal(slices.Sorted(slices.Values(listed)), want) || !slices.Equal(described, listed) {
		t.Errorf("%s lists %q and describes %q, want %q", seed, listed, described, want)
	}
	for _, p := range metadata.Topics[0].Partitions {
		if byID[p.Leader] == "" {
			t.Errorf("%s names a leader for partition %d that it does not list", seed, p.Partition)
		}
	}
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: strings.Split("abcdefghijkl", "")}).RequestWith(t.Context(), node)
	c.check(err)
	for _, co := range found.Coordinators {
		if address := join(co.Host, co.Port); address != byID[co.NodeID] {
			t.Errorf("%s names the coordinator %s, which it lists as %q", seed, address, byID[co.NodeID])
		}
	}
}

func TestKafkaClientsGetAddressesOfTheirListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 6
		c := startListenerCluster(t)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		native, err := client.Dial(ctx, loopbackPort(11), client.WithDialer(c.network.Dial))
		c.check(err)
		defer native.Close()
		_, err = native.Admin().CreateTopic(ctx, "orders", client.TopicConfig{Settings: map[string]string{"partitions": strconv.Itoa(partitions)}})
		c.check(err)
		virtual.Sleep(time.Second)
		for _, addresses := range [][]string{{"inside:13", "inside:23", "inside:33"}, {"outside:14", "outside:24"}} {
			for _, seed := range addresses {
				c.checkAddresses(seed, addresses)
			}
		}

		producer := c.client("outside:24", kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(partitions) {
			c.check(producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p}).FirstErr())
		}
		for _, seed := range []string{"inside:33", "outside:14"} {
			consumer := c.client(seed, kgo.ConsumeTopics("orders"), kgo.ConsumerGroup(seed[:2]))
			for n := 0; n < partitions; {
				fetches := consumer.PollFetches(ctx)
				c.check(fetches.Err())
				n += fetches.NumRecords()
			}
			consumer.Close()
		}

		s, err := native.Admin().ClusterStatus(ctx)
		c.check(err)
		for _, n := range s.Nodes {
			if n.Name == "n2" && (n.Kafka != "inside:23" || n.KafkaExternal != "outside:24" || len(n.Attributes) > 0) {
				t.Errorf("the status shows %+v", n)
			}
		}
	})
}

func TestExternalKafkaListenerIsValidated(t *testing.T) {
	const on = "127.0.0.1:0"
	for want, cfg := range map[string]KafkaConfig{
		"set kafka too":                 {ExternalListen: on},
		"set kafka-external":            {Listen: on, ExternalAdvertise: "localhost"},
		"kafka-external-advertise must": {Listen: on, ExternalListen: on, ExternalAdvertise: "0.0.0.0:9092"},
	} {
		if err := Check(Config{Listen: on, Kafka: cfg}); status.CodeOf(err) != status.UsageError || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want a usage error with %q", cfg, err, want)
		}
	}
	if required, err := requiresAuth(&Config{Listen: on, Kafka: KafkaConfig{Listen: on, ExternalListen: ":9093"}}); !required {
		t.Errorf("an external listener on the network requires no login: %v", err)
	}
}
