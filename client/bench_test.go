package client

import (
	"bufio"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
)

// serve starts a fake broker on a loopback socket that acknowledges every produce immediately.
func serve(b *testing.B) (addr string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = ln.Close() })
	go func() {
		for {
			nc, err := ln.Accept()
			if err != nil {
				return
			}
			go answer(nc)
		}
	}()
	return ln.Addr().String()
}

// answer discards the batches, so that the benchmark measures only the client.
func answer(nc net.Conn) {
	defer nc.Close()
	r := bufio.NewReaderSize(nc, 256<<10)
	if _, err := r.Discard(len(wire.Preface)); err != nil {
		return
	}
	for {
		head, err := r.Peek(16)
		if err != nil {
			return
		}
		typ, id := wire.Type(binary.LittleEndian.Uint16(head[4:])), binary.LittleEndian.Uint64(head[8:])
		if _, err := r.Discard(4 + int(binary.LittleEndian.Uint32(head))); err != nil {
			return
		}
		var reply []byte
		if typ == wire.TypeHelloRequest {
			reply, err = wire.AppendFrame(nil, wire.TypeHelloResponse, id, &quirev1.HelloResponse{Version: wire.Version}, 0)
		} else {
			reply, err = wire.AppendFrame(nil, wire.TypeProduceResponse, id, &quirev1.ProduceResponse{AppendTimeUs: 1}, 0)
		}
		if err == nil {
			_, err = nc.Write(reply)
		}
		if err != nil {
			return
		}
	}
}

func dialBench(b *testing.B) *Client {
	c, err := Dial(b.Context(), serve(b))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return c
}

func benchRecord() record.Record {
	return record.Record{Key: make([]byte, 16), Value: make([]byte, 256), Time: time.Now()}
}

// BenchmarkSend measures the producer's cost per record, including callbacks, against a broker that responds
// immediately.
func BenchmarkSend(b *testing.B) {
	p := dialBench(b).NewProducer("orders")
	r := benchRecord()
	var acked atomic.Int64
	done := func(err error) {
		if err == nil {
			acked.Add(1)
		}
	}
	b.SetBytes(256)
	b.ReportAllocs()
	for b.Loop() {
		if err := p.Send(b.Context(), r, done); err != nil {
			b.Fatal(err)
		}
	}
	if err := p.Close(b.Context()); err != nil {
		b.Fatal(err)
	}
	if acked.Load() != int64(b.N) {
		b.Fatalf("%d of %d records were acknowledged", acked.Load(), b.N)
	}
}

// BenchmarkSendToRanges is like BenchmarkSend with random keys, for 1 and 64 ranges.
func BenchmarkSendToRanges(b *testing.B) {
	for _, ranges := range []int{1, 64} {
		b.Run(strconv.Itoa(ranges), func(b *testing.B) {
			p := dialBench(b).NewProducer("orders")
			cuts := make([]uint64, ranges-1)
			for i := range cuts {
				cuts[i] = uint64(i+1) * (math.MaxUint64/uint64(ranges) + 1)
			}
			p.mu.Lock()
			p.setBoundaries(cuts)
			p.mu.Unlock()
			r := benchRecord()
			random := rand.New(rand.NewPCG(1, 2))
			b.SetBytes(256)
			for b.Loop() {
				binary.LittleEndian.PutUint64(r.Key, random.Uint64())
				if err := p.Send(b.Context(), r, nil); err != nil {
					b.Fatal(err)
				}
			}
			if err := p.Close(b.Context()); err != nil {
				b.Fatal(err)
			}
		})
	}
}

// BenchmarkProduce measures sequential requests of one record each.
func BenchmarkProduce(b *testing.B) {
	c := dialBench(b)
	r := benchRecord()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.Produce(b.Context(), "orders", r); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkProduceParallel measures 64 concurrent requests of one record each.
func BenchmarkProduceParallel(b *testing.B) {
	c := dialBench(b)
	b.SetParallelism(32)
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		r := benchRecord()
		for pb.Next() {
			if _, err := c.Produce(b.Context(), "orders", r); err != nil {
				b.Error(err)
			}
		}
	})
}

// BenchmarkDecode measures the cost of decoding a delivered record.
func BenchmarkDecode(b *testing.B) {
	builder := batch.NewBuilder(batch.Options{})
	r := benchRecord()
	const records = 4000
	for range records {
		if err := builder.AddRecord(&r); err != nil {
			b.Fatal(err)
		}
	}
	one := builder.Finish()
	d := delivery{slices: []slice{{batch: batch.Verify(one), take: records}}, records: records}
	w := walker{topic: "orders"}
	b.SetBytes(256)
	b.ReportAllocs()
	left := 0
	for b.Loop() {
		if left == 0 {
			w.reset(&d)
			left = records
		}
		left--
		if ok, err := w.next(); !ok || err != nil {
			b.Fatal(ok, err)
		}
	}
}
