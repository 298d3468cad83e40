package kafka_test

import (
	"bytes"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/eventloop"
	"github.com/quirelog/quire/internal/server/kafka"
)

// smallWriter writes single records over TCP, which event loops require, and checks their offsets.
type smallWriter struct {
	rawConn
	sent, received int32
	// loopCommits counts the commits of the broker's event loops.
	loopCommits atomic.Int32
}

// narrowListener gives its connections the smallest send buffer.
type narrowListener struct{ net.Listener }

func (l narrowListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err == nil {
		err = nc.(*net.TCPConn).SetWriteBuffer(1)
	}
	return nc, err
}

func (b *testBroker) smallWriter() *smallWriter {
	b.partitioned("t", 1)
	processors := runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), 2)) // a single processor gets no loop
	b.t.Cleanup(func() { runtime.GOMAXPROCS(processors) })
	w, loops := &smallWriter{}, b.node.WriteLoops()
	uncounted := loops.Commit
	loops.Commit = func(work func()) bool {
		w.loopCommits.Add(1)
		return uncounted(work)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(b.t, err)
	go func() { _ = b.server.Serve(narrowListener{ln}) }()
	nc, err := net.Dial("tcp", ln.Addr().String())
	check(b.t, err)
	b.t.Cleanup(func() { _ = nc.Close() })
	w.rawConn = rawConn{b.t, nc}
	return w
}

// frames returns the next n requests.
func (w *smallWriter) frames(n int, value string) (b []byte) {
	for range n {
		b = append(b, frameOf(produceRequest("t", encodeBatch(1, w.sent, value)))...)
		w.sent++
	}
	return b
}

func (w *smallWriter) write(frames ...[]byte) {
	if _, err := w.Write(bytes.Join(frames, nil)); err != nil {
		w.t.Error(err)
	}
}

func (w *smallWriter) receiveUpTo(end int32) {
	w.t.Helper()
	for ; w.received < end; w.received++ {
		resp := kmsg.ProduceResponse{Version: 9}
		if w.receive(&resp); resp.Topics[0].Partitions[0].BaseOffset != int64(w.received) {
			w.t.Fatalf("response %d: %+v", w.received, resp)
		}
	}
}

// joinLoop writes until an event loop commits a request. That can take several streaks, because a loop releases its connections
// when the machine stalls.
func (w *smallWriter) joinLoop() {
	w.t.Helper()
	for range 20 * eventloop.LongStreak {
		before := w.loopCommits.Load()
		w.write(w.frames(1, "small"))
		if w.receiveUpTo(w.sent); w.loopCommits.Load() > before {
			return
		}
	}
	w.t.Fatal("the connection has not joined an event loop")
}

func TestResponsesKeepOrderWhenConnectionLeavesLoop(t *testing.T) {
	for name, leave := range map[string]func(*smallWriter){
		"large batch": func(w *smallWriter) {
			w.write(w.frames(3, "a"), w.frames(1, strings.Repeat("b", 300<<10)), w.frames(3, "c"))
		},
		"other request": func(w *smallWriter) {
			w.write(w.frames(3, "a"), frameOf(&kmsg.ApiVersionsRequest{}), w.frames(3, "b"))
			w.receiveUpTo(w.sent - 3)
			w.receive(&kmsg.ApiVersionsResponse{})
		},
		"unsupported version": func(w *smallWriter) {
			req := produceRequest("t", encodeBatch(2, 0, "x"))
			req.Version = 10
			w.write(w.frames(3, "a"), frameOf(req))
			w.receiveUpTo(w.sent)
			resp := kmsg.ProduceResponse{Version: 10}
			w.receive(&resp)
			wantCode(w.t, "version 10", resp.Topics[0].Partitions[0].ErrorCode, kerr.UnsupportedVersion)
		},
		"partial frame": func(w *smallWriter) {
			b := w.frames(3, "a")
			w.write(b[:len(b)-9])
			w.receiveUpTo(w.sent - 1)
			w.write(b[len(b)-9:])
		},
		"full lane": func(w *smallWriter) {
			var writer sync.WaitGroup
			b := w.frames(1000, "a")
			writer.Go(func() { w.write(b) })
			w.receiveUpTo(w.sent)
			writer.Wait()
		},
	} {
		// With the smaller budget, the second request of a burst has to wait for the memory of the first.
		for _, memory := range []int64{0, 12 << 10} {
			t.Run(name, func(t *testing.T) {
				b := startBroker(t, func(_ *node.Config, cfg *kafka.Config) { cfg.MemoryBytes = memory })
				w := b.smallWriter()
				w.joinLoop()
				leave(w)
				w.receiveUpTo(w.sent)
				w.joinLoop()
				b.wantEnd("t", int(w.sent))
			})
		}
	}
}

func TestResponseThatFillsSocketInLoopArrivesWhole(t *testing.T) {
	w := startBroker(t).smallWriter()
	w.joinLoop()
	const requests, partitions = 20, 300 // each partition gets an error with a message
	w.write(bytes.Repeat(frameOf(produceRequest("missing", make([][]byte, partitions)...)), requests), w.frames(1, "a"))
	for range requests {
		resp := kmsg.ProduceResponse{Version: 9}
		w.receive(&resp)
		wantCode(t, "the last partition", resp.Topics[0].Partitions[partitions-1].ErrorCode, kerr.UnknownTopicOrPartition)
	}
	w.receiveUpTo(w.sent)
}
