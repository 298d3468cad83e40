//go:build simruntime

package clustersim

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/record"
)

// mixWriters start a writer with the given name. All writers use the same keys.
var mixWriters = map[string]func(m *mix, name string){
	"produce":            (*mix).produceBatches,
	"producer":           (*mix).runProducer,
	"put":                (*mix).putValues,
	"upload":             (*mix).uploadLines,
	"transactions":       (*mix).commitRecords,
	"kafka-idempotent":   (*mix).runKafkaProducer,
	"kafka-transactions": (*mix).runTxnProducers,
	"kafka-acks-0":       func(m *mix, name string) { m.pipelineBatches(name, 0) },
	"kafka-acks-1":       func(m *mix, name string) { m.pipelineBatches(name, 1) },
	"kafka-acks-all":     func(m *mix, name string) { m.pipelineBatches(name, acksAll) },
}

var kafkaCodecs = map[string]kgo.CompressionCodec{
	"gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// nativeCodecs has the Go client's counterparts of kafkaCodecs.
var nativeCodecs = map[string]client.Compression{"snappy": client.CompressionS2, "zstd": client.CompressionZstd}

// partitioners choose one of n partitions for a key, as Java, librdkafka and a custom partitioner do.
var partitioners = map[string]func(key []byte, n int) int{
	"murmur2": func(key []byte, n int) int {
		return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, n)
	},
	"crc32":         func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) },
	"any-partition": func(_ []byte, n int) int { return rand.N(n) },
}

func (m *mix) startWriters() {
	for _, name := range m.traits {
		if start, ok := mixWriters[name]; ok {
			start(m, m.topic+"-"+name)
		}
	}
}

func (m *mix) allWritten(a *actor, list []record.Record, err error) {
	for _, r := range list {
		m.written(a, r, err)
	}
}

// produceBatches sends each batch in one request, without sequence numbers.
func (m *mix) produceBatches(name string) {
	a := m.w.actor(name)
	m.w.repeat(func(ctx context.Context) {
		keys := m.nextKeys()
		list := m.brokerRecords(m.newSession(), slices.Repeat(keys[:1], len(keys))) // a batch is atomic only within a range
		_, err := a.Produce(ctx, m.topic, list...)
		m.allWritten(a, list, err)
	})
}

// runProducer sends records without waiting for the earlier ones.
func (m *mix) runProducer(name string) {
	w, a, session := m.w, m.w.actor(name), m.newSession()
	p := a.NewProducer(m.topic, client.ProducerCompression(chosen(m.traits, nativeCodecs)), client.ProducerBatchRecords(pick(5, 1000)))
	pending := 0
	w.repeat(func(ctx context.Context) {
		if pending >= maxPendingRecords {
			return
		}
		for _, r := range m.brokerRecords(session, m.nextKeys()) {
			finish := raise(&pending)
			done := func(err error) { finish(); m.written(a, r, err) }
			if err := p.Send(ctx, r, done); err != nil {
				done(err)
			}
		}
	})
	w.writers.Go(func() { <-w.writing.Done(); _ = p.Flush(w.ctx) })
}

// putValues makes concurrent puts, which have no order among themselves.
func (m *mix) putValues(name string) {
	a := m.w.actor(name)
	m.w.repeat(func(ctx context.Context) {
		var puts sync.WaitGroup
		for _, key := range m.nextKeys() {
			r := m.newRecord(m.newSession(), key, 0, putForm)
			puts.Go(func() {
				_, err := a.Cache(m.topic).Put(ctx, r.Key, r.Value)
				m.written(a, r, err)
			})
		}
		puts.Wait()
	})
}

func (m *mix) uploadLines(name string) {
	c := m.w.newHTTPClient(name)
	m.w.repeat(func(ctx context.Context) {
		var body []byte
		list := m.brokerRecords(m.newSession(), m.nextKeys())
		for _, r := range list {
			headers := map[string]string{}
			for _, h := range r.Headers {
				headers[h.Key] = string(h.Value)
			}
			text, err := json.Marshal(map[string]any{"key": string(r.Key), "value": string(r.Value), "headers": headers, "time": r.Time.UTC(), "deleted": r.Deleted})
			m.w.must(err)
			body = append(append(body, text...), '\n')
		}
		// An upload that fails may have stored some of its lines, whatever the error.
		if _, _, err := c.do(ctx, "POST", m.topic+"/records", body, http.Header{"Content-Type": {"application/x-ndjson"}}); !c.failed(err) {
			m.allWritten(c.actor, list, nil)
		}
	})
}

// commitRecords writes records as the effects of transactions.
func (m *mix) commitRecords(name string) {
	a := m.w.actor(name)
	m.w.repeat(func(ctx context.Context) {
		var tx client.Tx
		var list []record.Record
		session, cache, form := m.newSession(), m.has("cache-topic"), appendForm
		if cache {
			form = putForm
		}
		form.effect = true
		room := wire.MaxTxBytes - 256<<10 // for values; the rest is for keys and headers
		for _, key := range m.nextKeys() {
			if room < largestValue {
				break
			}
			r := m.newRecord(session, key, m.brokerPartition(key), form)
			room -= len(r.Value)
			if list = append(list, r); cache {
				tx.Put(m.topic, r.Key, r.Value)
			} else {
				tx.Append(m.topic, r)
			}
		}
		_, err := a.Commit(ctx, &tx, fmt.Sprint(rand.Uint64()))
		m.allWritten(a, list, err)
	})
}

func (m *mix) kafkaPartition(key []byte) int32 {
	partitioner := chosen(m.traits, partitioners)
	if partitioner == nil {
		partitioner = partitioners["murmur2"]
	}
	return int32(partitioner(key, m.partitions))
}

func (m *mix) producerOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.DefaultProduceTopic(m.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(chosen(m.traits, kafkaCodecs)), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(2 << 20),
		kgo.UnknownTopicRetries(-1), kgo.StopProducerOnDataLossDetected(), m.metadataAge(),
	}
}

// runKafkaProducer sends records with franz-go's idempotent producer, which has several batches in flight and retries them for
// as long as it takes.
func (m *mix) runKafkaProducer(name string) {
	w, a, session := m.w, m.w.slowActor(name), m.newSession()
	c := w.kafkaClient(a.name, m.producerOptions()...)
	w.repeat(func(ctx context.Context) {
		for _, key := range m.nextKeys() {
			partition := m.kafkaPartition(key)
			r := m.newRecord(session, key, partition, kafkaForm)
			c.Produce(w.ctx, toKafka(r, partition), func(sent *kgo.Record, err error) {
				if m.written(a, r, kafkaStatus(err)) {
					m.place(a.name, numberOf(r), kafkaPlace{sent.Partition, sent.Offset})
				}
			})
			time.Sleep(rand.N(2 * w.latency))
		}
		_ = c.Flush(ctx) // the callbacks have the outcomes
	})
	w.finally("kafka-flush", c.Flush)
}
