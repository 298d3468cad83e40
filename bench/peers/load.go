package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Load parameters that all benchmarks of the targets subcommand share.
const (
	loadConnections = 50
	pipelineDepth   = 16
	mgetKeys        = 10
	valueBytes      = 256
	largeValueBytes = 4096
	keyTTL          = time.Hour
)

// cacheTopic is the topic in which Quire stores Redis strings. All protocols use it for sets and gets. Native and
// HTTP increments need a topic of the counter type.
const (
	cacheTopic   = "redis"
	counterTopic = "counters"
)

type protocol string

const (
	protocolRedis  protocol = "redis"
	protocolNative protocol = "native"
	protocolHTTP   protocol = "http"
	protocolKafka  protocol = "kafka"
)

type operation string

const (
	opSet  operation = "set"
	opGet  operation = "get"
	opMGet operation = "mget"
	opIncr operation = "incr"
	opXAdd operation = "xadd"
	// opSetLarge sets a Redis key to a value of largeValueBytes.
	opSetLarge operation = "set-4k"
	// opResetCounter sets a Redis key to 0 with a TTL, which INCR then keeps.
	opResetCounter operation = "reset-counter"
)

// workload is an operation sent through a protocol, with depth requests in flight on each connection.
type workload struct {
	protocol protocol
	op       operation
	depth    int
}

// String returns the operation and the pipeline depth, such as "get-plain" or "get-p16".
func (w workload) String() string {
	if w.depth == 1 {
		return string(w.op) + "-plain"
	}
	return fmt.Sprintf("%s-p%d", w.op, w.depth)
}

// topic returns the topic that holds the workload's keys.
func (w workload) topic() string {
	if w.op == opIncr && w.protocol != protocolRedis {
		return counterTopic
	}
	return cacheTopic
}

// keysPerRequest returns the number of keys in one request.
func (w workload) keysPerRequest() int {
	if w.op == opMGet {
		return mgetKeys
	}
	return 1
}

// keyBytes is the length of every key.
const keyBytes = 16

// appendKey appends the key with the given number, such as key:000000000042.
func appendKey(b []byte, key int) []byte {
	b = append(b, "key:000000000000"...)
	for i := len(b) - 1; key > 0; i, key = i-1, key/10 {
		b[i] = byte('0' + key%10)
	}
	return b
}

// valuePool is random data from which values are cut. It is large enough that a batch of values does not compress.
var valuePool = func() []byte {
	pool := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(pool) // never fails
	return pool
}()

// valueOf returns the value of a key. It depends only on the key, so any read can be verified. The caller must not
// modify it.
func valueOf(key int) []byte { return sizedValueOf(key, valueBytes) }

func sizedValueOf(key, size int) []byte {
	const stride = 257 // coprime with the number of offsets, so that a million keys have distinct values
	return valuePool[key*stride%(len(valuePool)-size-1):][:size]
}

// checkValue returns an error unless got is the value of key.
func checkValue(key int, got []byte) error {
	if !bytes.Equal(got, valueOf(key)) {
		return fmt.Errorf("%s has the wrong value: %d bytes, starting with %.16q", appendKey(nil, key), len(got), got)
	}
	return nil
}

// sender sends the requests for the given keys together, then waits for all responses and verifies them. It is not
// safe for concurrent use.
type sender func(keys []int) error

// connect opens the workload's connections, which close when ctx is done. It spreads them over the nodes, except that
// native connections all go to the first. It returns the senders, and the number of requests that each should send at
// a time.
func (w workload) connect(ctx context.Context, nodes ...node) (senders []sender, batch int, err error) {
	if w.protocol == protocolNative {
		senders, err = nativeSenders(ctx, nodes[0].addrs[protocolNative], w)
		return senders, 1, err
	}
	for i := range loadConnections {
		c, err := dialText(ctx, nodes[i%len(nodes)].addrs[w.protocol])
		if err != nil {
			return nil, 0, err
		}
		if w.protocol == protocolHTTP {
			senders = append(senders, c.sender(w, appendHTTPRequest, readHTTPResponse))
		} else {
			senders = append(senders, c.sender(w, appendRedisCommand, readRedisReply))
		}
	}
	return senders, w.depth, nil
}

// textConn is a Redis or HTTP connection. The load generator encodes and parses these protocols itself, without
// allocating, because it shares the CPU with the servers. redis-benchmark is as cheap, but does not notice a miss.
type textConn struct {
	net.Conn
	in *bufio.Reader
}

// dialText opens a connection that closes when ctx is done.
func dialText(ctx context.Context, addr string) (textConn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return textConn{}, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return textConn{c, bufio.NewReaderSize(c, 16<<10)}, nil
}

// sender returns a sender that pipelines requests. encode and verify each handle one request.
func (c textConn) sender(
	w workload, encode func([]byte, operation, []int) []byte, verify func(*bufio.Reader, operation, []int) error,
) sender {
	var out []byte
	n := w.keysPerRequest()
	return func(keys []int) error {
		out = out[:0]
		for i := 0; i < len(keys); i += n {
			out = encode(out, w.op, keys[i:i+n])
		}
		_, err := c.Write(out)
		for i := 0; i < len(keys) && err == nil; i += n {
			err = verify(c.in, w.op, keys[i:i+n])
		}
		return err
	}
}

// readLine returns the next line without its CRLF. The result is valid until the next read.
func readLine(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	return bytes.TrimSuffix(line, []byte("\r\n")), err
}

// readBytes returns the next n bytes, which must fit into the buffer. The result is valid until the next read.
func readBytes(in *bufio.Reader, n int) ([]byte, error) {
	b, err := in.Peek(n)
	if err == nil {
		_, err = in.Discard(n)
	}
	return b, err
}

// drive calls every sender in a loop. The callback "next" fills a buffer of the given size with the keys for
// each call, and ends the loop by returning none. drive returns the number of keys sent. ctx is the context of
// the senders' connections; the first error cancels it, which unblocks the other senders.
func drive(
	ctx context.Context, cancel context.CancelCauseFunc, senders []sender, size int, next func(buffer []int) []int,
) (int, error) {
	var sent atomic.Int64
	var running sync.WaitGroup
	for _, send := range senders {
		running.Go(func() {
			buffer := make([]int, size)
			for keys := next(buffer); len(keys) > 0; keys = next(buffer) {
				if err := send(keys); err != nil {
					cancel(err)
					return
				}
				sent.Add(int64(len(keys)))
			}
		})
	}
	running.Wait()
	return int(sent.Load()), context.Cause(ctx)
}

// withTimeout returns a context that ends after timeout or when it is canceled with a cause.
func withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("timed out after %s", timeout)) })
	return ctx, func(cause error) {
		timer.Stop()
		cancel(cause)
	}
}

// loadTimeout limits the time to write all keys.
const loadTimeout = 5 * time.Minute

// writeAllKeys sends the workload's request once for every key.
func writeAllKeys(ctx context.Context, w workload, n node, keys int) error {
	ctx, cancel := withTimeout(ctx, loadTimeout)
	defer cancel(nil)
	senders, batch, err := w.connect(ctx, n)
	if err != nil {
		return err
	}
	var claimed atomic.Int64
	_, err = drive(ctx, cancel, senders, batch, func(buffer []int) []int {
		end := int(claimed.Add(int64(batch)))
		buffer = buffer[:0]
		for key := end - batch; key < min(end, keys); key++ {
			buffer = append(buffer, key)
		}
		return buffer
	})
	return err
}

// sample is the result of one run.
type sample struct {
	requests int
	elapsed  time.Duration
	// cpu is the CPU time of the measured servers.
	cpu time.Duration
}

func (s sample) perSecond() float64 { return float64(s.requests) / s.elapsed.Seconds() }

func (s sample) cpuMicrosPerOp() float64 { return float64(s.cpu.Microseconds()) / float64(s.requests) }

// sample sends requests for random keys to the nodes over new connections: first for a tenth of the run's duration to
// warm up, and then for the measured run.
func (t *targetRun) sample(ctx context.Context, w workload, nodes ...node) (s sample, err error) {
	n := nodes[0]
	ctx, cancel := withTimeout(ctx, 2*t.duration+serverTimeout)
	defer cancel(nil)
	senders, batch, err := w.connect(ctx, nodes...)
	if err != nil {
		return s, fmt.Errorf("%s: %w", n.name, err)
	}
	for _, duration := range []time.Duration{t.duration / 10, t.duration} {
		cpuBefore, _, err := processUsage(n.pid)
		if err != nil {
			return s, err
		}
		start := time.Now()
		keys, err := drive(ctx, cancel, senders, batch*w.keysPerRequest(), func(buffer []int) []int {
			if time.Since(start) >= duration {
				return nil
			}
			for i := range buffer {
				buffer[i] = rand.IntN(t.keys)
			}
			return buffer
		})
		if err != nil {
			return s, fmt.Errorf("%s: %w", n.name, err)
		}
		elapsed := time.Since(start)
		cpuAfter, _, err := processUsage(n.pid)
		if err != nil {
			return s, err
		}
		s = sample{keys / w.keysPerRequest(), elapsed, cpuAfter - cpuBefore}
	}
	if s.requests == 0 {
		return s, fmt.Errorf("%s: no request was sent within %s; raise -duration", n.name, t.duration)
	}
	return s, nil
}
