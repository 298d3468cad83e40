//go:build ci

package costs

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// shape prepares a new broker for one kind of request.
type shape func(*testing.T, *broker) step

// step makes one request inside count. The requests that it makes outside are not counted.
type step func(count func(request func()))

// repeat returns a step that consists of one request.
func repeat(request func()) step { return func(count func(func())) { count(request) } }

const topic = "costs"

// records returns n records with compressible values of 100 bytes.
func records(n int) (all []record.Record) {
	for i := range n {
		all = append(all, record.Record{Key: fmt.Appendf(nil, "key-%04d", i), Value: fmt.Appendf(nil, "%0100d", i)})
	}
	return all
}

// createTopic returns a native client of a broker that has the topic.
func createTopic(t *testing.T, b *broker, cfg client.TopicConfig) *client.Client {
	c, err := client.Dial(t.Context(), b.native)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_, err = c.Admin().CreateTopic(t.Context(), topic, cfg)
	check(t, err)
	return c
}

// createLog returns a client of a log that has n records, and is never split.
func createLog(t *testing.T, b *broker, n int) *client.Client {
	c := createTopic(t, b, client.TopicConfig{Settings: client.TopicSettings{}.MaxRanges(1)})
	_, err := c.Produce(t.Context(), topic, records(n)...)
	check(t, err)
	return c
}

func nativeWrite(n int) shape {
	return func(t *testing.T, b *broker) step {
		c, batch := createLog(t, b, 1), records(n)
		return repeat(func() {
			_, err := c.Produce(t.Context(), topic, batch...)
			check(t, err)
		})
	}
}

// nativeRead reads each batch just after it was written. An older one may or may not have left the broker's cache.
func nativeRead(n int) shape {
	return func(t *testing.T, b *broker) step {
		c, batch, from := createLog(t, b, n), records(n), client.FromStart()
		return func(count func(func())) {
			count(func() {
				got, err := c.Fetch(t.Context(), topic, from)
				if err != nil || len(got.Records) != n {
					t.Fatalf("fetched %d records, want %d: %v", len(got.Records), n, err)
				}
				from = client.FromCursor(got.Cursor)
			})
			_, err := c.Produce(t.Context(), topic, batch...)
			check(t, err)
		}
	}
}

// cacheRequests returns a put and a get of a key that exists.
func cacheRequests(t *testing.T, b *broker) (write, read func()) {
	cache, r := createTopic(t, b, client.TopicConfig{Type: client.TopicCache}).Cache(topic), records(1)[0]
	write = func() {
		_, err := cache.Put(t.Context(), r.Key, r.Value)
		check(t, err)
	}
	write()
	return write, func() {
		if _, found, err := cache.Get(t.Context(), r.Key); !found {
			t.Fatalf("the key is missing: %v", err)
		}
	}
}

func put(t *testing.T, b *broker) step {
	write, _ := cacheRequests(t, b)
	return repeat(write)
}

func get(t *testing.T, b *broker) step {
	_, read := cacheRequests(t, b)
	return repeat(read)
}

// queueRequests returns a claim of one job, and the acknowledgement of that job.
func queueRequests(t *testing.T, b *broker) (claimJob, ackJob func()) {
	queue := createLog(t, b, 10*(warmUpRequests+countedRequests)).Queue(topic, "workers")
	var job client.Job
	claimJob = func() {
		jobs, err := queue.Claim(t.Context(), 1, client.ClaimLease(time.Hour))
		if len(jobs) != 1 {
			t.Fatalf("claimed %d jobs, want 1: %v", len(jobs), err)
		}
		job = jobs[0]
	}
	return claimJob, func() { check(t, job.Ack(t.Context())) }
}

func claim(t *testing.T, b *broker) step {
	claimJob, ackJob := queueRequests(t, b)
	return func(count func(func())) {
		count(claimJob)
		ackJob()
	}
}

func ack(t *testing.T, b *broker) step {
	claimJob, ackJob := queueRequests(t, b)
	return func(count func(func())) {
		claimJob()
		count(ackJob)
	}
}

// redisCommand returns a request that sends a command on a connection of its own, and checks the reply.
func redisCommand(t *testing.T, b *broker, reply string, args ...string) func() {
	conn, err := net.Dial("tcp", b.redis)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	command := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return func() {
		_, err := conn.Write(command)
		check(t, err)
		check(t, conn.SetReadDeadline(time.Now().Add(time.Minute))) // a wrong reply may be shorter
		got := make([]byte, len(reply))
		if _, err := io.ReadFull(conn, got); string(got) != reply {
			t.Fatalf("%s: got %q, want %q: %v", args[0], got, reply, err)
		}
	}
}

func redisSet(t *testing.T, b *broker) step {
	return repeat(redisCommand(t, b, "+OK\r\n", "SET", "key", strings.Repeat("v", 100)))
}

func redisGet(t *testing.T, b *broker) step {
	value := strings.Repeat("v", 100)
	redisCommand(t, b, "+OK\r\n", "SET", "key", value)()
	return repeat(redisCommand(t, b, "$100\r\n"+value+"\r\n", "GET", "key"))
}

// kafkaProducer returns an idempotent producer, and a request with a batch of n records for each partition. Batches of several
// records are compressed.
func kafkaProducer(t *testing.T, b *broker, partitions, n int) (*kgo.Client, func()) {
	createTopic(t, b, client.TopicConfig{Settings: client.TopicSettings{}.Partitions(partitions)})
	codec := kgo.Lz4Compression()
	if n == 1 {
		codec = kgo.NoCompression()
	}
	c, err := kgo.NewClient(kgo.SeedBrokers(b.kafka), kgo.ProducerBatchCompression(codec), kgo.ManualFlushing(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(t, err)
	t.Cleanup(c.Close)
	all := records(partitions * n)
	return c, func() {
		outcomes, now := make(chan error, len(all)), time.Now()
		for i, r := range all {
			c.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(i / n), Key: r.Key, Value: r.Value, Timestamp: now},
				func(_ *kgo.Record, err error) { outcomes <- err })
		}
		check(t, c.Flush(t.Context()))
		for range all {
			check(t, <-outcomes)
		}
	}
}

func kafkaProduce(partitions, n int) shape {
	return func(t *testing.T, b *broker) step {
		_, produce := kafkaProducer(t, b, partitions, n)
		return repeat(produce)
	}
}

// kafkaFetch reads each batch just after it was written. It sends its own requests, because a consumer fetches ahead.
func kafkaFetch(n int) shape {
	return func(t *testing.T, b *broker) step {
		c, produce := kafkaProducer(t, b, 1, n)
		lookup := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(topic)}}}
		metadata, err := lookup.RequestWith(t.Context(), c)
		check(t, err)
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.PartitionMaxBytes = 1 << 20
		fetch := func() {
			req := kmsg.NewPtrFetchRequest()
			req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: metadata.Topics[0].TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
			resp, err := req.RequestWith(t.Context(), c.SeedBrokers()[0])
			check(t, err)
			check(t, kerr.ErrorForCode(resp.ErrorCode))
			got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: partition.FetchOffset},
				&resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
			if partition.FetchOffset = next; len(got.Records) != n {
				t.Fatalf("fetched %d records, want %d: %v", len(got.Records), n, got.Err)
			}
		}
		return func(count func(func())) {
			produce()
			count(fetch)
		}
	}
}
