//go:build ci

package kafka_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/record"
)

// slowConn delays each read, so that requests between nodes overlap in virtual time.
type slowConn struct {
	net.Conn
	delay func()
}

func (c slowConn) Read(b []byte) (int, error) {
	defer c.delay()
	return c.Conn.Read(b)
}

type slowListener struct {
	net.Listener
	delay func()
}

func (l slowListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	return &slowConn{nc, l.delay}, err
}

// startCluster starts three nodes. Each has its own network for clients, on which all nodes' addresses lead to itself.
func startCluster(t *testing.T, configure ...func(*node.Config, *kafka.Config)) (nodes []*testBroker) {
	peers, delay := pipenet.New(), func() { time.Sleep(time.Millisecond) }
	for i := range 3 {
		attributes, err := catalog.KafkaMain.Register(map[string]string{"rack": fmt.Sprint(i)}, address)
		check(t, err)
		peer := fmt.Sprintf("n%d:7421", i)
		cluster := &node.ClusterConfig{
			Name: fmt.Sprint("n", i), Listener: &slowListener{peers.Listen(peer), delay}, Peer: peer, Client: "broker:7420", Secret: []byte("a secret of the tests"),
			Attributes: attributes,
			Dial: func(ctx context.Context, network, to string) (net.Conn, error) {
				nc, err := peers.Dial(ctx, network, to)
				return &slowConn{nc, delay}, err
			},
		}
		if i > 0 {
			cluster.Join = []string{"n0:7421"}
		}
		b := startBroker(t, append(configure, func(cfg *node.Config, _ *kafka.Config) { cfg.Cluster = cluster })...)
		check(t, b.node.Joined(t.Context()))
		nodes = append(nodes, b)
	}
	time.Sleep(15 * time.Second) // all nodes become voters
	return nodes
}

// tally counts values. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (y *tally) add(values ...string) *tally {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.counts == nil {
		y.counts = map[string]int{}
	}
	for _, v := range values {
		y.counts[v]++
	}
	return y
}

func (y *tally) wantEachOnce(t *testing.T, reader string, n int) {
	t.Helper()
	y.mu.Lock()
	defer y.mu.Unlock()
	repeated := maps.Clone(y.counts)
	if maps.DeleteFunc(repeated, func(_ string, count int) bool { return count == 1 }); len(y.counts) != n || len(repeated) > 0 {
		t.Errorf("%s got %d of %d records, and %d of them repeatedly", reader, len(y.counts), n, len(repeated))
	}
}

const growthRounds, growthKeys = 400, 20

// writeDuringGrowth sends growthRounds records each from an idempotent and another Kafka producer, and twice as many from a native
// one. It returns the places with which the former were acknowledged.
func writeDuringGrowth(b *testBroker, native *client.Client, failover bool) *sync.Map {
	t, places := b.t, new(sync.Map)
	report := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	opts := []kgo.Opt{kgo.ProducerLinger(0), kgo.MetadataMinAge(10 * time.Millisecond), kgo.MetadataMaxAge(50 * time.Millisecond), kgo.StopProducerOnDataLossDetected()}
	idempotent := b.client(opts...)
	if failover {
		// The client closes its connection to a node that leaves the metadata, and only an idempotent one can then resend safely.
		opts = append(opts, kgo.MetadataMaxAge(time.Hour))
	}
	producers := []*kgo.Client{idempotent, b.client(append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5))...)}
	own := native.NewProducer("t")
	for i := range growthRounds {
		key := []byte(strconv.Itoa(i % growthKeys))
		for k, p := range producers {
			p.Produce(t.Context(), &kgo.Record{Topic: "t", Key: key, Value: fmt.Appendf(nil, "kafka%d %04d", k, i)}, func(r *kgo.Record, err error) {
				report(err)
				places.Store(string(r.Value), [2]int64{int64(r.Partition), r.Offset})
			})
		}
		report(own.Send(t.Context(), record.Record{Key: key, Value: fmt.Appendf(nil, "native%s %04d", key, i)}, report))
		report(own.Send(t.Context(), record.Record{Value: fmt.Appendf(nil, "keyless%d 0", i)}, report))
		time.Sleep(time.Millisecond)
	}
	for _, p := range producers {
		report(p.Flush(t.Context()))
		p.Close()
	}
	report(own.Close(t.Context()))
	return places
}

// shareTopic reads the topic "t" with two members of a group and with a queue, until the test ends.
func shareTopic(t *testing.T, c *client.Client) (group, queue *tally) {
	group, queue = new(tally), new(tally)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for range 2 {
		running.Go(func() {
			_ = c.Group("t", "g").Process(t.Context(), func(_ context.Context, r client.GroupRecord) error { group.add(string(r.Value)); return nil })
		})
		running.Go(func() {
			_ = c.Queue("t", "q").Process(t.Context(), func(_ context.Context, j client.Job) error { queue.add(string(j.Value)); return nil })
		})
	}
	time.Sleep(5 * time.Second)
	return group, queue
}

func TestGrowthUnderLoadLosesAndRepeatsNothing(t *testing.T) {
	for _, partitioner := range []string{"hash", "murmur2", "crc32"} {
		for _, failover := range []bool{false, true} {
			t.Run(fmt.Sprint(partitioner, ",failover=", failover), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { growUnderLoad(t, partitioner, failover) })
			})
		}
	}
}

func growUnderLoad(t *testing.T, partitioner string, failover bool) {
	const total = 4 * growthRounds
	nodes := startCluster(t)
	nodes[2].partitioned("t", 1)
	check(t, nodes[0].setNatively("t", "partitioner", partitioner))
	native := nodes[0].nativeClient()
	empty, err := native.Fetch(t.Context(), "t", client.FromEnd())
	check(t, err)
	var group, queue *tally
	if !failover { // they may repeat records when their coordinator fails
		group, queue = shareTopic(t, native)
	}
	var places *sync.Map
	var running sync.WaitGroup
	running.Go(func() { places = writeDuringGrowth(nodes[0], native, failover) })
	time.Sleep(50 * time.Millisecond)
	hurried := growth("t", 16)
	hurried.TimeoutMillis = 25
	expectCode(t, nodes[1].dial().grow(hurried), kerr.RequestTimedOut)
	running.Go(func() { nodes[1].growTo(16) })
	running.Go(func() { check(t, nodes[0].setNatively("t", "partitions", "16")) })
	if time.Sleep(20 * time.Millisecond); failover {
		nodes[2].node.Abort()
	}
	records := nodes[1].readTopic("t", total, kgo.MetadataMinAge(time.Second), kgo.MetadataMaxAge(time.Second), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	running.Wait()
	consumer, next, last := new(tally), make([]int64, 16), map[string]string{}
	for _, r := range records {
		producer, number, _ := strings.Cut(fmt.Sprint(r.Partition, string(r.Value)), " ")
		acked, ok := places.Load(string(r.Value))
		if r.Offset != next[r.Partition] || ok && acked != [2]int64{int64(r.Partition), r.Offset} || number <= last[producer] {
			t.Fatalf("%s is at offset %d of partition %d, after %s; it was acknowledged at %v", r.Value, r.Offset, r.Partition, last[producer], acked)
		}
		consumer.add(string(r.Value))
		next[r.Partition], last[producer] = r.Offset+1, number
	}
	nodes[0].wantSettings("t", "partitions=16")
	consumer.wantEachOnce(t, "a Kafka consumer", total)
	new(tally).add(fetchAll(t, native, client.FromCursor(empty.Cursor))...).wantEachOnce(t, "an old cursor", total)
	new(tally).add(fetchAll(t, native, client.FromStart(), client.FilterKey([]byte("7")))...).wantEachOnce(t, "a filter", 3*growthRounds/growthKeys)
	if failover {
		group, queue = shareTopic(t, native)
	}
	time.Sleep(20 * time.Second)
	group.wantEachOnce(t, "a group", total)
	queue.wantEachOnce(t, "a queue", total)
}

func TestShardedQueueDeliversEachJobOfGrownTopicOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCluster(t, func(cfg *node.Config, _ *kafka.Config) { cfg.BusyQueueRate = 1 })[0]
		b.partitioned("t", 2)
		queue, jobs, sent := b.nativeClient().Queue("t", "q"), new(tally), 0
		_, err := queue.Alter(t.Context(), map[string]string{"order": "key"})
		check(t, err)
		// Every key is in every partition, and the first has a long backlog.
		fill := func(partitions int) {
			var records []*kgo.Record
			for i := range 600 {
				key := []byte{byte(max(i-300, 0) % 23)}
				records = append(records, &kgo.Record{Topic: "t", Partition: int32(i % partitions), Key: key, Value: []byte(strconv.Itoa(sent + i))})
			}
			check(t, b.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
			sent += len(records)
		}
		work := func(done func(client.QueueDescription) bool) {
			for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
				claimed, err := queue.Claim(t.Context(), 10)
				check(t, err)
				for _, j := range claimed {
					jobs.add(string(j.Value))
					check(t, queue.Ack(t.Context(), j.Receipt))
				}
				d, err := queue.Describe(t.Context())
				if check(t, err); done(d) {
					return
				} else if time.Now().After(deadline) {
					t.Fatalf("the queue is stuck: %+v", d)
				}
			}
		}
		fill(2)
		b.growTo(3)
		fill(3)
		work(func(d client.QueueDescription) bool { return len(d.Brokers) > 1 })
		b.growTo(7)
		fill(7)
		work(func(d client.QueueDescription) bool { return d.Depth == 0 })
		jobs.wantEachOnce(t, "the queue", sent)
	})
}

func TestAddedPartitionsAreSpreadOverNodes(t *testing.T) {
	for _, replicas := range []string{"1", "3"} {
		synctest.Test(t, func(t *testing.T) {
			b := startCluster(t)[0]
			_, err := b.node.Topics.Admin().CreateTopic(t.Context(), "t", catalog.Log, map[string]string{"partitions": "1", "replicas": replicas})
			check(t, err)
			b.growTo(9)
			led := map[ident.StoreID]int{}
			for _, r := range b.catalogEntry().Partitions() {
				led[r.Owner.Store]++
			}
			if counts := slices.Collect(maps.Values(led)); !slices.Equal(counts, []int{3, 3, 3}) {
				t.Errorf("with %s replicas, the nodes lead %v partitions", replicas, counts)
			}
		})
	}
}

// lossyConn breaks instead of delivering a response, if it finds a function in lose. It calls that first.
type lossyConn struct {
	net.Conn
	lose chan func()
}

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	select {
	case meanwhile := <-c.lose:
		meanwhile()
		return 0, net.ErrClosed
	default:
		return n, err
	}
}

func TestNativeRetryKeepsItsPartitionsWhileNewBatchesMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, lose := startBroker(t), make(chan func(), 1)
		b.partitioned("t", 1)
		check(t, b.setNatively("t", "partitioner", "murmur2"))
		reader := b.nativeClient()
		c, err := client.Dial(t.Context(), "broker:7420", client.WithDialer(func(ctx context.Context, network, to string) (net.Conn, error) {
			nc, err := b.network.Dial(ctx, network, to)
			return lossyConn{nc, lose}, err
		}))
		check(t, err)
		defer c.Close()
		p := c.NewProducer("t", client.ProducerLinger(time.Minute))
		send := func(partitions int) {
			for key := range growthKeys {
				check(t, p.Send(t.Context(), record.Record{Key: []byte{byte(key)}, Value: []byte{byte(partitions)}}, nil))
			}
			check(t, p.Flush(t.Context()))
		}
		for partitions := 1; partitions < 7; partitions += 2 {
			send(partitions)
			lose <- func() { b.growTo(int32(partitions + 2)) }
			send(partitions)
		}
		check(t, p.Close(t.Context()))
		if n := len(fetchAll(t, reader, client.FromStart())); n != 6*growthKeys {
			t.Fatalf("the topic has %d records, want %d", n, 6*growthKeys)
		}
		for _, r := range b.readTopic("t", 6*growthKeys) {
			if int(r.Partition) != keyspace.Murmur2Partition(r.Key, int(r.Value[0])) {
				t.Errorf("key %v is in partition %d of %v", r.Key, r.Partition, r.Value)
			}
		}
	})
}

func TestForwardedBatchesGetLogAppendTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { checkLogAppendTime(t, startCluster(t)...) })
}
