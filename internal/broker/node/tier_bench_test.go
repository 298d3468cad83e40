//go:build ci

package node_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/storage/objstore/s3"
	"github.com/quirelog/quire/internal/testing/faults3"
)

const (
	benchSegments     = 6
	benchSegmentBytes = 64 << 20
)

// distantTransport adds the latency of a cloud store to each request, and counts the requests.
type distantTransport struct {
	next     http.RoundTripper
	requests atomic.Int64
}

func (d *distantTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	d.requests.Add(1)
	<-time.After(50 * time.Millisecond)
	return d.next.RoundTrip(r)
}

// benchBucket returns the bucket that QUIRE_BENCH_BUCKET and the AWS_* variables name, or else one in this process.
func benchBucket(b *testing.B) (objstore.Bucket, *distantTransport) {
	transport := &distantTransport{next: &http.Transport{MaxIdleConnsPerHost: 16}}
	cfg := s3.Config{URL: os.Getenv("QUIRE_BENCH_BUCKET"), Transport: transport, Getenv: os.Getenv}
	if cfg.URL == "" {
		credentials := map[string]string{"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
		cfg.URL, cfg.Endpoint, cfg.Getenv = "s3://test/bench", "http://127.0.0.1:1", func(name string) string { return credentials[name] }
		transport.next = faults3.New()
	}
	bucket, err := s3.Open(cfg)
	if err != nil {
		b.Fatal(err)
	}
	return bucket, transport
}

// BenchmarkTiering compares a broker with a bare client of the same bucket, in one run. The broker's upload includes
// reading the objects back. The producers' latency is measured before and during the upload of a backlog.
func BenchmarkTiering(b *testing.B) {
	for b.Loop() {
		bucket, transport := benchBucket(b)
		bareUpload, bareRead := measureBareClient(b, bucket)
		broker := open(b, vfs.Default, func(c *node.Config) {
			c.Dir, c.Bucket, c.Store.JournalFileBytes, c.MaintenanceInterval = b.TempDir(), bucket, 0, 50*time.Millisecond
		})
		fillSegments(b, broker, "t")
		began, requests := time.Now(), transport.requests.Load()
		size := awaitUploads(b, broker, "t", "1TiB")
		upload := float64(size) / time.Since(began).Seconds()
		b.ReportMetric(upload/1e6, "upload-MB/s")
		b.ReportMetric(upload/bareUpload, "upload/bare")
		b.ReportMetric(float64(transport.requests.Load()-requests)/float64(size)*(1<<30), "upload-requests/GiB")

		released := awaitUploads(b, broker, "t", "1")
		began, requests = time.Now(), transport.requests.Load()
		for start, read := (logreader.Start{}), 0; read < released; {
			d, err := broker.Logs.Fetch(b.Context(), logreader.FetchRequest{Topic: "t", Start: start})
			if err != nil || d.Records() == 0 {
				b.Fatalf("after %d bytes: %v", read, err)
			}
			for _, s := range d.Slices {
				read += len(s.Batch)
			}
			start = atCursor(d.Cursor)
			d.Release()
		}
		read := float64(released) / time.Since(began).Seconds()
		b.ReportMetric(read/1e6, "read-MB/s")
		b.ReportMetric(read/bareRead, "read/bare")
		b.ReportMetric(float64(transport.requests.Load()-requests)/float64(released)*(1<<30), "read-requests/GiB")

		fillSegments(b, broker, "backlog")
		create(b, broker, "live", nil)
		quiet := producerP99(b, broker, func() { <-time.After(3 * time.Second) })
		busy := producerP99(b, broker, func() { awaitUploads(b, broker, "backlog", "1TiB") })
		b.ReportMetric(float64(quiet.Microseconds()), "quiet-p99-µs")
		b.ReportMetric(float64(busy)/float64(quiet), "p99/quiet")
		// The bucket's server and any client of it compete with the broker if they share its cores.
		bare := producerP99(b, broker, func() { measureBareClient(b, bucket) })
		b.ReportMetric(float64(bare)/float64(quiet), "bare-p99/quiet")
		_ = broker.Close()
	}
}

// measureBareClient returns the bytes per second of uploading one segment at a time, and of reading with four requests of
// 8 MiB in flight.
func measureBareClient(b *testing.B, bucket objstore.Bucket) (upload, read float64) {
	const requestBytes, total = 8 << 20, benchSegments * benchSegmentBytes
	data := make([]byte, benchSegmentBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	began := time.Now()
	for i := range benchSegments {
		if err := bucket.Put(b.Context(), fmt.Sprint("bare/", i), bytes.NewReader(data)); err != nil {
			b.Fatal(err)
		}
	}
	upload, began = total/time.Since(began).Seconds(), time.Now()
	var next atomic.Int64
	var reading errgroup.Group
	for range 4 {
		reading.Go(func() (err error) {
			buffer := make([]byte, requestBytes)
			for at := next.Add(requestBytes) - requestBytes; at < total && err == nil; at = next.Add(requestBytes) - requestBytes {
				_, err = bucket.ReadAt(b.Context(), fmt.Sprint("bare/", at/benchSegmentBytes), buffer, at%benchSegmentBytes)
			}
			return err
		})
	}
	if err := reading.Wait(); err != nil {
		b.Fatal(err)
	}
	read = total / time.Since(began).Seconds()
	for i := range benchSegments {
		_ = bucket.Delete(b.Context(), fmt.Sprint("bare/", i))
	}
	return upload, read
}

func fillSegments(b *testing.B, broker *node.Broker, topic string) {
	create(b, broker, topic, map[string]string{"segment-bytes": fmt.Sprint(benchSegmentBytes), "split-rate": "0"})
	raw := encode(slices.Repeat([]string{strings.Repeat("x", 1000)}, 100)...)
	const inFlight = 32
	for written := 0; written < benchSegments*benchSegmentBytes+inFlight*len(raw); written += inFlight * len(raw) {
		var results []<-chan produceResult
		for range inFlight {
			results = append(results, produceAsync(broker, topic, bytes.Clone(raw)))
		}
		for _, result := range results {
			if r := <-result; r.err != nil {
				b.Fatal(r.err)
			}
		}
	}
}

// awaitUploads sets a topic's local-bytes and waits until that has taken effect. It returns the size of the uploaded
// segments or, if the limit is 1, of the released ones.
func awaitUploads(b *testing.B, broker *node.Broker, name, localBytes string) (size int) {
	_, err := broker.Topics.Admin().AlterTopic(b.Context(), name, map[string]string{"local-bytes": localBytes})
	topic, lookupErr := broker.Topics.Lookup(name)
	if err != nil || lookupErr != nil {
		b.Fatal(err, lookupErr)
	}
	for ticks := time.Tick(5 * time.Millisecond); ; <-ticks {
		segments, done := topic.Info().Ranges[0].Segments, true
		if size = 0; localBytes == "1" {
			segments = segments[:len(segments)-1]
		}
		for _, g := range segments {
			done, size = done && g.Object.Committed() && (localBytes != "1" || g.Released()), size+int(g.Bytes)
		}
		if done {
			return size
		}
	}
}

// producerP99 appends a small record every millisecond while during runs, and returns the 99th percentile of the latency.
func producerP99(b *testing.B, broker *node.Broker, during func()) time.Duration {
	var latencies []time.Duration
	var stop atomic.Bool
	var producing errgroup.Group
	producing.Go(func() (err error) {
		for ticks := time.Tick(time.Millisecond); !stop.Load() && err == nil; <-ticks {
			began := time.Now()
			err = produce(broker, "live", "value")
			latencies = append(latencies, time.Since(began))
		}
		return err
	})
	during()
	stop.Store(true)
	if err := producing.Wait(); err != nil {
		b.Fatal(err)
	}
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}
